//! Checks that the workspace's Rust files avoid vague or private words for which Kafka or Rust has a term.

use std::path::Path;

use regex::Regex;

use crate::repository::{files, workspace};

/// Each banned word as a lower-case pattern, and what to write instead. A dot matches a space or an underscore.
const BANNED: &[(&str, &str)] = &[
    ("told|said", "reported, returned, logged or sent"),
    ("hears?|heard", "receives or is notified"),
    ("news", "update, event or notification"),
    (
        "whoever|whom|somebody|anybody",
        "the subject's name, such as the caller or a member",
    ),
    (
        "nobody",
        "the subject's name, such as no caller or no broker",
    ),
    ("anew", "again, recreated or regenerated"),
    ("void", "stale or invalid"),
    ("farewell", "leave, close or grace period"),
    ("seat", "ownership or assignment"),
    ("any.more", "no longer"),
    ("for.ever", "indefinitely or permanently"),
    ("goes.on", "continues"),
    ("let.go", "released, dropped or revoked"),
    ("taken.away", "revoked or removed"),
    ("by.hand", "manually, or manual assignment"),
    ("in.hand", "held or buffered"),
    ("in.vain", "needlessly or unsuccessfully"),
    ("of.no.use", "failed, unusable or unavailable"),
    ("on.its.way", "in flight"),
];

/// Each text that may contain a banned word, and the reason. The text is case-sensitive. Only the text itself is exempt,
/// not the rest of its line.
const EXCEPTIONS: &[(&str, &str)] = &[(
    "goes_on(",
    "a released method of `coordinator-actor`'s poll clock",
)];

/// Finds banned words in any case. A word ends at anything but a letter, so this includes the parts of `snake_case` names.
struct Search(Regex);

impl Search {
    fn new() -> Self {
        let groups: Vec<_> = BANNED.iter().map(|(word, _)| format!("({word})")).collect();
        let pattern = format!("(?:^|[^a-z])(?:{})(?:[^a-z]|$)", groups.join("|"));
        Self(Regex::new(&pattern).expect("a valid pattern"))
    }

    /// Returns one message for each banned word in `text`, which is the content of the file at `path`.
    fn findings(&self, path: &str, text: &str) -> Vec<String> {
        let mut text = text.to_owned();
        for (exception, _) in EXCEPTIONS {
            text = text.replace(exception, "()");
        }
        text.make_ascii_lowercase();
        let mut findings = Vec::new();
        for (number, line) in (1..).zip(text.lines()) {
            let mut start = 0;
            while let Some(groups) = self.0.captures_at(line, start) {
                let (word, advice) = (groups.iter().skip(1).zip(BANNED))
                    .find_map(|(word, (_, advice))| Some((word?, advice)))
                    .expect("one group has matched");
                findings.push(format!(
                    "{path}:{number}: \"{}\"; write instead: {advice}",
                    word.as_str()
                ));
                // The character after this word can also be the one before the next.
                start = word.end();
            }
        }
        findings
    }
}

/// Excludes the generated list of released names, and this file, which must spell the banned words.
fn is_checked(path: &Path) -> bool {
    !path.iter().any(|part| part == "released_api") && !path.ends_with("hermetic/wording.rs")
}

#[test]
fn rust_files_contain_no_banned_word() {
    let mut sources = Vec::new();
    files(&workspace(), ".rs", &mut sources);
    sources.retain(|(path, _)| is_checked(Path::new(path)));
    sources.sort();
    assert!(
        sources
            .iter()
            .any(|(path, _)| Path::new(path) == Path::new("consumer-app/src/lib.rs"))
    );
    let search = Search::new();
    let findings: Vec<_> = sources
        .iter()
        .flat_map(|(path, text)| search.findings(path, text))
        .collect();
    assert!(
        findings.is_empty(),
        "{}\nReword these lines. Add a released name or a normal technical use to EXCEPTIONS in {}.",
        findings.join("\n"),
        file!()
    );
}

#[test]
fn the_search_finds_banned_words_and_accepts_exceptions() {
    let search = Search::new();
    assert_eq!(
        search.findings("a.rs", "// Fine.\n// Told anew.\nfn assigned_by_hand() {}"),
        [
            "a.rs:2: \"told\"; write instead: reported, returned, logged or sent",
            "a.rs:2: \"anew\"; write instead: again, recreated or regenerated",
            "a.rs:3: \"by_hand\"; write instead: manually, or manual assignment",
        ]
    );
    for (line, count) in [
        ("// The heartbeat avoids a rebalance.", 0),
        ("clock.goes_on(now);", 0),
        ("clock.goes_on(now); // The poll goes on.", 1),
    ] {
        assert_eq!(search.findings("a.rs", line).len(), count, "{line}");
    }
}
