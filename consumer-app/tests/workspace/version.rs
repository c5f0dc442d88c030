//! The crates report the version that the changelog describes first, and it has no suffix.

const CHANGELOG: &str = include_str!("../../../CHANGELOG.md");

/// The three numbers of a version or a date.
fn numbers(text: &str, separator: char) -> Option<[u32; 3]> {
    let numbers = text.split(separator).map(|number| number.parse().ok());
    numbers.collect::<Option<Vec<_>>>()?.try_into().ok()
}

/// The version in the heading of a closed section, such as `0.1.3 (2026-12-29)`.
fn closed_version(heading: &str) -> Option<[u32; 3]> {
    let (version, date) = heading.strip_suffix(')')?.split_once(" (")?;
    numbers(date, '-').and(numbers(version, '.'))
}

fn check(version: &str, changelog: &str) -> Result<(), &'static str> {
    // Cargo selects a version with a suffix such as `-dev` only if a requirement names it exactly.
    let current = numbers(version, '.').ok_or("the version must be three numbers")?;

    let mut headings = changelog
        .lines()
        .filter_map(|line| line.strip_prefix("## "));
    if headings.next() != Some(version) {
        return Err("the heading of the first section must be the crates' version");
    }

    let mut later = current;
    for heading in headings {
        let earlier =
            closed_version(heading).ok_or("a closed section needs a version and a date")?;
        if earlier >= later {
            return Err("each version must be higher than those below it");
        }
        later = earlier;
    }
    Ok(())
}

#[test]
fn the_version_matches_the_changelog() {
    assert_eq!(check(env!("CARGO_PKG_VERSION"), CHANGELOG), Ok(()));
}

#[test]
fn an_incomplete_release_is_rejected() {
    for (version, changelog, is_valid) in [
        ("0.1.4", "## 0.1.4\n## 0.1.3 (2026-12-29)", true),
        ("0.1.4-dev", "## 0.1.4-dev\n## 0.1.3 (2026-12-29)", false),
        ("0.1.4", "## Unreleased\n## 0.1.3 (2026-12-29)", false),
        ("0.1.3", "## 0.1.4\n## 0.1.3 (2026-12-29)", false),
        ("0.1.3", "## 0.1.3\n## 0.1.3 (2026-12-29)", false),
        ("0.1.3", "## 0.1.3 (2026-12-29)", false),
        ("0.1.4", "## 0.1.4\n## 0.1.3", false),
    ] {
        let result = check(version, changelog);
        assert_eq!(result.is_ok(), is_valid, "{version}, {changelog:?}");
    }
}
