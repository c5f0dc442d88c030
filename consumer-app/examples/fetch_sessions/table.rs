//! Prints tables with aligned columns.

use std::array;

/// Prints the first column aligned to the left, and the others to the right.
pub(crate) fn print<const COLUMNS: usize>(
    header: [&str; COLUMNS],
    rows: impl IntoIterator<Item = [String; COLUMNS]>,
) {
    let mut lines = vec![header.map(str::to_owned)];
    lines.extend(rows);
    let widths: [usize; COLUMNS] = array::from_fn(|column| {
        lines
            .iter()
            .map(|line| line[column].len())
            .fold(0, usize::max)
    });
    println!();
    for line in &lines {
        for (column, (cell, width)) in line.iter().zip(widths).enumerate() {
            match column {
                0 => print!("  {cell:<width$}"),
                _ => print!("  {cell:>width$}"),
            }
        }
        println!();
    }
    println!();
}

/// Formats bytes as KiB, rounded up.
pub(crate) fn kib(bytes: u64) -> String {
    bytes.div_ceil(1024).to_string()
}
