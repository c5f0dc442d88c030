//! Checks `docs/coverage.md`: every F and B id either has a test, or is listed with the reason why it has none.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

/// The highest id in each of the two lists.
const LAST: [(char, u32); 2] = [('F', 78), ('B', 209)];

pub(crate) fn workspace() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// Collects the workspace-relative path and the text of each file whose name ends in `suffix`. Skips `target`,
/// `node_modules` and hidden directories.
pub(crate) fn files(folder: &Path, suffix: &str, found: &mut Vec<(String, String)>) {
    for entry in fs::read_dir(folder).expect("a folder") {
        let path = entry.expect("an entry").path();
        let name = path
            .file_name()
            .unwrap_or_default()
            .to_string_lossy()
            .into_owned();
        if path.is_dir() {
            if name != "target" && name != "node_modules" && !name.starts_with('.') {
                files(&path, suffix, found);
            }
        } else if name.ends_with(suffix) {
            let short = path
                .strip_prefix(workspace())
                .expect("within the workspace");
            let text = fs::read_to_string(&path).expect("a source");
            found.push((short.to_string_lossy().into_owned(), text));
        }
    }
}

/// Returns the ids at the start of a test name, such as `F011` and `B052` for `f011_b052_...`.
fn numbers_of(name: &str) -> impl Iterator<Item = String> {
    let is_number = |part: &&str| {
        let (kind, digits) = part.split_at_checked(1).unwrap_or_default();
        matches!(kind, "f" | "b") && digits.len() == 3 && digits.bytes().all(|b| b.is_ascii_digit())
    };
    name.split('_').take_while(is_number).map(str::to_uppercase)
}

/// Returns the ids that have a test.
fn tested() -> BTreeSet<String> {
    let mut all = Vec::new();
    files(&workspace(), ".rs", &mut all);
    let lines = all.iter().flat_map(|(_, text)| text.lines());
    lines
        .filter_map(|line| line.split_once("fn "))
        .flat_map(|(_, name)| numbers_of(name))
        .collect()
}

/// Returns the ids of a list item that begins like `- F018–F024: ` or `- F036: `.
fn item(line: &str) -> Option<Vec<String>> {
    let (ids, _) = line.strip_prefix("- ")?.split_once(": ")?;
    let (first, last) = ids.split_once('–').unwrap_or((ids, ids));
    numbers_of(&first.to_lowercase()).next()?;
    let [from, to] = [first, last].map(|id| id[1..].parse::<u32>().expect("a number"));
    let kind = &first[..1];
    Some(
        (from..=to)
            .map(|number| format!("{kind}{number:03}"))
            .collect(),
    )
}

#[test]
fn every_coverage_id_is_tested_or_listed_with_a_reason() {
    let page = workspace().join("docs/coverage.md");
    let text = fs::read_to_string(&page).expect("the page");
    let (covered, _) = text.split_once("## Left out").expect("the heading");
    let tested = tested();
    for number in covered.lines().filter_map(item).flatten() {
        assert!(tested.contains(&number), "{number} has no test");
    }
    let mut listed = BTreeSet::new();
    for number in text.lines().filter_map(item).flatten() {
        assert!(listed.insert(number.clone()), "{number} is listed twice");
    }
    let all: BTreeSet<String> = LAST
        .into_iter()
        .flat_map(|(kind, last)| (1..=last).map(move |number| format!("{kind}{number:03}")))
        .collect();
    let missing: Vec<_> = all.difference(&listed).collect();
    assert!(missing.is_empty(), "neither tested nor listed: {missing:?}");
    let unknown: Vec<_> = listed
        .union(&tested)
        .filter(|number| !all.contains(*number))
        .collect();
    assert!(unknown.is_empty(), "no such numbers: {unknown:?}");
}
