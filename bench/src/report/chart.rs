//! Draws throughput as a horizontal bar chart in SVG.

use super::format_count;

const WIDTH: f64 = 760.0;
/// The width of the column of workload names.
const LABEL_WIDTH: f64 = 220.0;
/// The length of the longest bar.
const BAR_LENGTH_MAX: f64 = 470.0;
const BAR_HEIGHT: f64 = 12.0;
/// One colour for each system, distinguishable with colour blindness.
const COLOURS: [&str; 4] = ["#0072b2", "#56b4e9", "#e69f00", "#999999"];

/// Returns a chart with one group of bars for each row, and in it one bar for each system.
pub fn draw(title: &str, systems: &[&str], rows: &[(String, Vec<f64>)]) -> String {
    let rates = rows.iter().flat_map(|(_, rates)| rates);
    let rate_max = rates.copied().fold(1.0, f64::max);
    let mut shapes = vec![text(10.0, 22.0, "font-size='15' font-weight='bold'", title)];
    let mut x = LABEL_WIDTH;
    for (system, colour) in systems.iter().zip(COLOURS) {
        shapes.push(bar(x, 34.0, BAR_HEIGHT, colour));
        shapes.push(text(x + 16.0, 44.0, "", system));
        x += 125.0;
    }
    let mut y = 60.0;
    for (name, rates) in rows {
        let middle = y + BAR_HEIGHT * rates.len() as f64 / 2.0 + 4.0;
        shapes.push(text(LABEL_WIDTH - 8.0, middle, "text-anchor='end'", name));
        for (rate, colour) in rates.iter().zip(COLOURS) {
            let length = rate / rate_max * BAR_LENGTH_MAX;
            shapes.push(bar(LABEL_WIDTH, y, length, colour));
            let (x, label) = (LABEL_WIDTH + length + 4.0, format_count(*rate));
            shapes.push(text(x, y + 9.0, "font-size='10'", &label));
            y += BAR_HEIGHT;
        }
        y += BAR_HEIGHT;
    }
    format!(
        "<svg xmlns='http://www.w3.org/2000/svg' width='{WIDTH}' height='{y}' \
         font-family='sans-serif' font-size='12'>\n\
         <rect width='100%' height='100%' fill='white'/>\n{}\n</svg>\n",
        shapes.join("\n")
    )
}

fn bar(x: f64, y: f64, length: f64, colour: &str) -> String {
    let height = BAR_HEIGHT - 1.0;
    format!("<rect x='{x}' y='{y}' width='{length:.1}' height='{height}' fill='{colour}'/>")
}

fn text(x: f64, y: f64, attributes: &str, content: &str) -> String {
    format!("<text x='{x:.1}' y='{y:.1}' {attributes}>{content}</text>")
}
