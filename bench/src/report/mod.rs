//! Collects results as Markdown tables, and writes them into a page. A missed target fails the run,
//! and never appears in a table.

use std::{fs, path::Path};

use tenure_tests::server_cluster::Outcome;

/// The line that closes a generated table in a page.
const END_MARKER: &str = "<!-- end of results -->";

/// The results of a run. Each line is also printed when it is added.
#[derive(Default)]
pub struct Report {
    /// Each table's name and Markdown text.
    tables: Vec<(&'static str, String)>,
    missed: Vec<String>,
}

impl Report {
    /// Starts a table. `name` identifies its place in a page.
    pub fn start_table(&mut self, name: &'static str, columns: &[&str]) {
        println!("\n{name}:\n");
        self.tables.push((name, String::new()));
        self.add_row(columns);
        let alignment = (0..columns.len()).map(|column| if column == 0 { "---" } else { "--:" });
        self.add_row(&alignment.collect::<Vec<_>>());
    }

    /// Adds a row to the latest table.
    pub fn add_row(&mut self, cells: &[impl AsRef<str>]) {
        let cells: Vec<&str> = cells.iter().map(AsRef::as_ref).collect();
        let line = format!("| {} |\n", cells.join(" | "));
        print!("{line}");
        if let Some((_, text)) = self.tables.last_mut() {
            text.push_str(&line);
        }
    }

    /// Records whether the row `name` met a target.
    pub fn check_target(&mut self, name: &str, target: &str, is_met: bool) {
        if !is_met {
            let table = self.tables.last().map_or("", |(table, _)| table);
            self.missed.push(format!("{table}, {name}: {target}"));
        }
    }

    /// Replaces the tables in `page`, if one is given, and checks the targets.
    ///
    /// # Errors
    /// Fails if the page cannot be updated or a target was missed.
    pub fn finish(self, page: Option<&Path>) -> Outcome<()> {
        if let Some(page) = page {
            let failed = |error: &dyn std::fmt::Display| format!("{}: {error}", page.display());
            let mut text = fs::read_to_string(page).map_err(|error| failed(&error))?;
            for (name, table) in &self.tables {
                text = replace_table(&text, name, table).map_err(|error| failed(&error))?;
            }
            fs::write(page, text).map_err(|error| failed(&error))?;
        }
        if self.missed.is_empty() {
            Ok(())
        } else {
            Err(format!("missed targets:\n{}", self.missed.join("\n")))
        }
    }
}

fn replace_table(page: &str, name: &str, table: &str) -> Outcome<String> {
    let start = format!("<!-- results: {name} -->");
    let missing = || format!("expected the lines {start} and {END_MARKER}");
    let (before, rest) = page.split_once(&start).ok_or_else(missing)?;
    let (_, after) = rest.split_once(END_MARKER).ok_or_else(missing)?;
    Ok(format!("{before}{start}\n\n{table}\n{END_MARKER}{after}"))
}

/// Formats a number without decimals, with a comma between thousands.
pub fn format_count(value: f64) -> String {
    let digits = format!("{value:.0}");
    let mut text = String::new();
    for (index, digit) in digits.chars().enumerate() {
        if index > 0 && (digits.len() - index).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_named_table_is_replaced() {
        let page = |a: &str| {
            format!("<!-- results: a -->{a}{END_MARKER}\ntext\n<!-- results: b -->b{END_MARKER}\n")
        };
        assert_eq!(
            replace_table(&page("old"), "a", "new\n"),
            Ok(page("\n\nnew\n\n"))
        );
        assert!(replace_table(&page(""), "c", "").is_err());
    }

    #[test]
    fn a_missed_target_fails_the_run_and_stays_out_of_the_table() {
        let mut report = Report::default();
        report.start_table("plain", &["Workload", "Ratio"]);
        report.check_target("read", "8×", true);
        report.check_target("write", "6×", false);
        report.add_row(&["write", "5.0×"]);
        assert_eq!(
            report.tables[0].1,
            "| Workload | Ratio |\n| --- | --: |\n| write | 5.0× |\n"
        );
        let error = report.finish(None).unwrap_err();
        assert_eq!(error, "missed targets:\nplain, write: 6×");
    }

    #[test]
    fn counts_have_separators() {
        let counts = [0.4, 999.6, 123_456.0, 1e6].map(format_count);
        assert_eq!(counts, ["0", "1,000", "123,456", "1,000,000"]);
    }
}
