//! Draws a QR code as text, with two modules per character.

use qrcodegen::{QrCode, QrCodeEcc};

/// The width of the light border that scanners need, in modules.
const QUIET_ZONE: i32 = 4;
/// Colors from the 256-color palette, because themes redefine the first 16.
const WHITE_ON_BLACK: &str = "\x1b[38;5;231;48;5;16m";
const RESET: &str = "\x1b[0m";

/// Returns the QR code of `text`, or `None` if it is too long. Blocks are the light modules, so the
/// code needs a dark background, which it sets itself on a terminal.
pub(super) fn render(text: &str, is_terminal: bool) -> Option<String> {
    let code = QrCode::encode_text(text, QrCodeEcc::Low).ok()?;
    let span = -QUIET_ZONE..code.size() + QUIET_ZONE;

    let lines = span.clone().step_by(2).map(|y| {
        let line: String = span.clone().map(|x| cell(&code, x, y)).collect();
        if is_terminal {
            format!("{WHITE_ON_BLACK}{line}{RESET}\n")
        } else {
            line + "\n"
        }
    });
    Some(lines.collect())
}

/// Returns the character for a module and the one below it. Modules outside the code are light.
fn cell(code: &QrCode, x: i32, y: i32) -> char {
    match (code.get_module(x, y), code.get_module(x, y + 1)) {
        (false, false) => '█',
        (false, true) => '▀',
        (true, false) => '▄',
        (true, true) => ' ',
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_finder_pattern_is_dark_inside_a_light_border() {
        let drawing = render("otpauth://totp/a", false).unwrap();
        let corner = drawing
            .lines()
            .take(6)
            .map(|line| String::from_iter(line.chars().take(12)));

        let expected = [
            "████████████",
            "████████████",
            "████ ▄▄▄▄▄ █",
            "████ █   █ █",
            "████ █▄▄▄█ █",
            "████▄▄▄▄▄▄▄█",
        ];
        assert_eq!(Vec::from_iter(corner), expected);
    }
}
