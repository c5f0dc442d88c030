//! The crates report the version that the changelog describes.

const CHANGELOG: &str = include_str!("../../../CHANGELOG.md");

/// The three numbers of a version or a date.
fn numbers(text: &str, separator: char) -> Option<[u32; 3]> {
    let numbers = text.split(separator).map(|number| number.parse().ok());
    numbers.collect::<Option<Vec<_>>>()?.try_into().ok()
}

/// The version in a heading such as `0.1.3 (2026-12-29)`.
fn release(heading: &str) -> Option<[u32; 3]> {
    let (version, date) = heading.strip_suffix(')')?.split_once(" (")?;
    numbers(date, '-').and(numbers(version, '.'))
}

fn check(version: &str, changelog: &str) -> Result<(), &'static str> {
    let mut headings = (changelog.lines()).filter_map(|line| line.strip_prefix("## "));
    let first = headings.next().ok_or("there is no section")?;
    let current = match version.strip_suffix("-dev") {
        Some(next) => numbers(next, '.')
            .filter(|_| first == "Unreleased")
            .ok_or("the first section of a development version must be `Unreleased`")?,
        None => numbers(version, '.')
            .filter(|version| release(first) == Some(*version))
            .ok_or("the first section of a release must have its version and its date")?,
    };
    let versions = [Some(current)].into_iter().chain(headings.map(release));
    let versions: Option<Vec<_>> = versions.collect();
    let versions = versions.ok_or("each release needs a version and a date")?;
    match versions.is_sorted_by(|later, earlier| later > earlier) {
        true => Ok(()),
        false => Err("each version must be higher than those below it"),
    }
}

#[test]
fn the_version_matches_the_changelog() {
    assert_eq!(check(env!("CARGO_PKG_VERSION"), CHANGELOG), Ok(()));
}

#[test]
fn an_incomplete_release_is_rejected() {
    for (version, changelog, is_valid) in [
        ("0.1.3", "## 0.1.3 (2026-12-29)", true),
        ("0.1.4-dev", "## Unreleased\n## 0.1.3 (2026-12-29)", true),
        ("0.1.3", "## Unreleased\n## 0.1.3 (2026-12-29)", false),
        ("0.1.3-dev", "## Unreleased\n## 0.1.3 (2026-12-29)", false),
        ("0.1.4-dev", "## 0.1.4 (2026-12-29)", false),
        ("0.1.2", "## 0.1.3 (2026-12-29)", false),
        ("0.1.3", "## 0.1.3", false),
    ] {
        let result = check(version, changelog);
        assert_eq!(result.is_ok(), is_valid, "{version}, {changelog:?}");
    }
}
