//! Aligned columns for `topics` and `lag`.

use std::fmt;

use super::output::printable;

#[derive(Debug, Clone, Copy)]
pub(super) enum Align {
    Left,
    Right,
}

/// Displays as lines without a final newline.
#[derive(Debug)]
pub(super) struct Table<const N: usize> {
    aligns: [Align; N],
    rows: Vec<[String; N]>,
}

impl<const N: usize> Table<N> {
    pub(super) fn new(columns: [(&str, Align); N]) -> Self {
        Self {
            aligns: columns.map(|(_, align)| align),
            rows: vec![columns.map(|(title, _)| title.to_owned())],
        }
    }

    /// Escapes control characters, since a group id can be any text.
    pub(super) fn push(&mut self, cells: [&dyn fmt::Display; N]) {
        self.rows
            .push(cells.map(|cell| printable(cell.to_string().as_bytes())));
    }
}

impl<const N: usize> fmt::Display for Table<N> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let widths: [usize; N] = std::array::from_fn(|column| {
            self.rows
                .iter()
                .map(|row| row[column].chars().count())
                .fold(0, usize::max)
        });
        for (index, row) in self.rows.iter().enumerate() {
            let mut line = String::from(if index == 0 { "" } else { "\n" });
            for ((cell, width), align) in row.iter().zip(widths).zip(self.aligns) {
                let padding = " ".repeat(width - cell.chars().count());
                line.extend(match align {
                    Align::Left => [cell, &padding, "  "],
                    Align::Right => [&padding, cell, "  "],
                });
            }
            f.write_str(line.trim_end())?;
        }
        Ok(())
    }
}

/// The cell for a value that may be unknown.
pub(super) fn or_dash(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}
