//! Renders a key's URL as a QR code for authenticator apps.

use qrcodegen::{QrCode, QrCodeEcc};
use zeroize::Zeroizing;

/// The width of the quiet zone around the code, in modules.
const MARGIN: u32 = 4;

/// Renders `text` as a square PNG with the given side length.
pub(super) fn render_png(text: &str, pixels: u32) -> Result<Zeroizing<Vec<u8>>, String> {
    let code = QrCode::encode_text(text, QrCodeEcc::Medium);
    let code = code.map_err(|_| {
        "the key's URL is too long for a QR code; use 0 to omit the QR code".to_owned()
    })?;

    let modules = u32::try_from(code.size()).unwrap_or(u32::MAX);
    // In a small image, give up the quiet zone so that the code fits.
    let scale = match pixels / modules.saturating_add(2 * MARGIN) {
        0 => pixels / modules,
        scale => scale,
    };
    if scale == 0 {
        return Err(format!(
            "must be at least {modules} pixels for this QR code"
        ));
    }

    let offset = (pixels - scale * modules) / 2;
    // Maps a pixel to its module. Pixels outside the code are light.
    let module = |at: u32| {
        let at = at.checked_sub(offset).map_or(modules, |at| at / scale);
        i32::try_from(at).unwrap_or(i32::MAX)
    };

    let row_bytes = pixels.div_ceil(8) as usize;
    let mut bits = Zeroizing::new(vec![u8::MAX; row_bytes * pixels as usize]);
    for (y, row) in (0..pixels).zip(bits.chunks_exact_mut(row_bytes)) {
        for x in 0..pixels {
            if code.get_module(module(x), module(y)) {
                row[(x / 8) as usize] &= !(0x80 >> (x % 8));
            }
        }
    }

    let mut file = Zeroizing::new(Vec::new());
    let mut encoder = png::Encoder::new(&mut *file, pixels, pixels);
    encoder.set_color(png::ColorType::Grayscale);
    encoder.set_depth(png::BitDepth::One);
    let written = encoder.write_header().and_then(|mut writer| {
        writer.write_image_data(&bits)?;
        writer.finish()
    });
    written.map_err(|_| "failed to encode the QR code as PNG".to_owned())?;
    Ok(file)
}

#[cfg(test)]
mod tests {
    use std::io::Cursor;

    use super::*;

    /// Decodes the PNG and samples the center of each module.
    fn sample_modules(
        file: &[u8],
        pixels: u32,
        scale: u32,
        offset: u32,
        modules: u32,
    ) -> Vec<bool> {
        let mut reader = png::Decoder::new(Cursor::new(file)).read_info().unwrap();
        let mut bits = vec![0; reader.output_buffer_size().unwrap()];
        let info = reader.next_frame(&mut bits).unwrap();
        assert_eq!((info.width, info.height), (pixels, pixels));
        let is_dark = |x: u32, y: u32| {
            let byte = bits[y as usize * info.line_size + (x / 8) as usize];
            byte & (0x80 >> (x % 8)) == 0
        };
        assert!(!is_dark(0, 0) || offset == 0);
        let middle = |at| offset + at * scale + scale / 2;
        let coordinates = (0..modules).flat_map(|y| (0..modules).map(move |x| (x, y)));
        coordinates
            .map(|(x, y)| is_dark(middle(x), middle(y)))
            .collect()
    }

    #[test]
    fn png_matches_qr_code() {
        let text = "otpauth://totp/a:b?secret=GEZDGNBVGY3TQOJQ";
        let code = QrCode::encode_text(text, QrCodeEcc::Medium).unwrap();
        let modules = u32::try_from(code.size()).unwrap();
        let expected = (0..code.size()).flat_map(|y| (0..code.size()).map(move |x| (x, y)));
        let expected: Vec<_> = expected.map(|(x, y)| code.get_module(x, y)).collect();
        for (pixels, scale) in [
            (modules, 1),
            (modules + 8, 1),
            (200, 200 / (modules + 8)),
            (511, 511 / (modules + 8)),
        ] {
            let file = render_png(text, pixels).unwrap();
            let offset = (pixels - scale * modules) / 2;
            assert!(
                sample_modules(&file, pixels, scale, offset, modules) == expected,
                "{pixels}"
            );
        }
        assert!(
            render_png(text, modules - 1)
                .unwrap_err()
                .contains("at least")
        );
        assert!(render_png(&"x".repeat(3000), 200).is_err());
    }
}
