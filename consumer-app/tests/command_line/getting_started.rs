//! Follows `docs/guide/getting-started.md` from an empty directory to the output that it shows.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

const PAGE: &str = include_str!("../../../docs/guide/getting-started.md");

/// A copy of the page's program, compiled into this test so that it needs no second build of the
/// dependencies.
mod program {
    use std::sync::Mutex;

    static OUTPUT: Mutex<String> = Mutex::new(String::new());

    /// Takes the place of the standard macro, whose output a test cannot read.
    macro_rules! println {
        ($($words:tt)*) => { OUTPUT.lock().unwrap().push_str(&(format!($($words)*) + "\n")) };
    }

    include!("getting_started/main.rs");

    pub(super) fn output() -> String {
        main().expect("the program succeeds");
        OUTPUT.lock().unwrap().clone()
    }
}

/// The contents of the page's code blocks in this language.
fn blocks<const N: usize>(language: &str) -> [&'static str; N] {
    let fenced = PAGE.split("```").skip(1).step_by(2);
    let found = fenced.filter_map(|block| block.strip_prefix(language)?.strip_prefix('\n'));
    let found: Vec<_> = found.collect();
    (found.try_into()).unwrap_or_else(|_| panic!("this test expects {N} `{language}` blocks"))
}

/// Runs the commands without a network, and returns their stdout.
fn shell(folder: &Path, commands: &str) -> String {
    let checkout = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    let ended = Command::new("sh")
        .args(["-ec", commands])
        .current_dir(folder)
        .env("CHECKOUT", checkout)
        .env("CARGO_NET_OFFLINE", "true")
        .output()
        .expect("the shell starts");
    let stderr = String::from_utf8_lossy(&ended.stderr);
    assert!(ended.status.success(), "{commands}\n{stderr}");
    String::from_utf8(ended.stdout).expect("text")
}

/// Runs the page's first commands, stores its program, and returns the directory in which the
/// commands have ended.
fn create_project(empty: &Path) -> PathBuf {
    let ([commands, _], [program]) = (blocks("sh"), blocks("rust"));
    let project = PathBuf::from(shell(empty, &format!("{commands}pwd")).trim_end());
    fs::write(project.join("src/main.rs"), program).expect("the project has sources");
    project
}

#[test]
fn the_commands_create_a_project_with_both_dependencies() {
    let empty = tempfile::tempdir().unwrap();
    let manifest = fs::read_to_string(create_project(empty.path()).join("Cargo.toml")).unwrap();
    let manifest: toml::Table = manifest.parse().unwrap();
    let dependencies = manifest["dependencies"].as_table().unwrap();
    let names: Vec<_> = dependencies.keys().collect();
    assert_eq!(names, ["consumer-app", "tokio"]);
}

#[test]
fn the_program_prints_the_output_on_the_page() {
    let copy = include_str!("getting_started/main.rs");
    assert_eq!(blocks("rust"), [copy], "the page and its copy differ");
    assert_eq!(blocks("text"), [program::output()]);
}

/// Only this test shows that the page's Cargo features suffice, because the workspace's tests
/// enable more.
#[test]
#[ignore = "builds all dependencies again; .ci/full getting-started runs it"]
fn the_project_builds_and_prints_the_output_on_the_page() {
    let empty = tempfile::tempdir().unwrap();
    let [_, run] = blocks("sh");
    assert_eq!(blocks("text"), [shell(&create_project(empty.path()), run)]);
}
