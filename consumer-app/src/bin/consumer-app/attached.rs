//! Text that is attached to a short option. To kcat, `-K=` is the separator `=`, whereas clap drops
//! an `=` after the option.

use std::ffi::OsString;

use clap::{Arg, Command};

/// Doubles the `=` that begins the attached value of a free-text option. Other options keep
/// accepting `-t=orders`.
pub(super) fn keep_equals_signs(program: &Command, words: &mut [OsString]) {
    let mut words = words.iter_mut().skip(1);
    let Some(command) = words.find_map(|word| program.find_subcommand(&*word)) else {
        return;
    };
    let free_text = || command.get_arguments().filter(|arg| is_free_text(arg));
    while let Some(word) = words.next() {
        let text = word.to_str().unwrap_or_default();
        let is_value_next = match text.strip_prefix("--") {
            Some("") => return,
            Some(long) => free_text().any(|arg| arg.get_long() == Some(long)),
            None => match free_text_start(command, text) {
                Some(start) if text[start..].starts_with('=') => {
                    *word = format!("{}={}", &text[..start], &text[start..]).into();
                    false
                }
                start => start == Some(text.len()),
            },
        };
        if is_value_next {
            words.next();
        }
    }
}

/// Whether the option takes free text, which may itself look like an option.
fn is_free_text(option: &Arg) -> bool {
    option.is_allow_hyphen_values_set()
}

/// The index at which the value begins, if `word` is a run of short options whose first one with a
/// value takes free text.
fn free_text_start(command: &Command, word: &str) -> Option<usize> {
    for (index, letter) in word.strip_prefix('-')?.char_indices() {
        let mut options = command.get_arguments();
        let option = options.find(|option| option.get_short() == Some(letter))?;
        if option.get_action().takes_values() {
            return is_free_text(option).then_some(1 + index + letter.len_utf8());
        }
    }
    None
}
