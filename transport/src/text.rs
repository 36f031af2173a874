//! Decodes the text of a file, whichever encoding it was saved in.

use std::borrow::Cow;
use std::path::Path;
use std::{fs, io};

/// The byte order mark of UTF-8.
const UTF8: &[u8] = b"\xef\xbb\xbf";

/// Converts text to UTF-8 without a byte order mark. UTF-16 is recognized by its byte order mark, which Notepad and
/// PowerShell write. Other bytes are returned unchanged.
#[must_use]
pub fn decode(bytes: &[u8]) -> Cow<'_, [u8]> {
    let decoded = match bytes {
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes),
        _ => return Cow::Borrowed(bytes.strip_prefix(UTF8).unwrap_or(bytes)),
    };
    decoded.map_or(Cow::Borrowed(bytes), |text| Cow::Owned(text.into_bytes()))
}

fn utf16(bytes: &[u8], unit: impl Fn([u8; 2]) -> u16) -> Option<String> {
    let (pairs, rest) = bytes.as_chunks();
    let units: Vec<_> = pairs.iter().map(|pair| unit(*pair)).collect();
    String::from_utf16(&units).ok().filter(|_| rest.is_empty())
}

/// Removes surrounding white space. If the bytes are not UTF-8, only ASCII white space is removed.
#[must_use]
pub fn trim(text: &[u8]) -> &[u8] {
    std::str::from_utf8(text).map_or_else(|_| text.trim_ascii(), |text| text.trim().as_bytes())
}

/// Reads a text file, such as a PEM file, in any encoding and with any line ends, and trims each line.
///
/// # Errors
/// If the file cannot be read.
pub fn read(path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
    let bytes = fs::read(path)?;
    let text = decode(&bytes);
    let lines = text.split(|byte| matches!(byte, b'\n' | b'\r'));
    Ok(lines.map(trim).collect::<Vec<_>>().join(&b'\n'))
}

/// Removes the byte order mark, white space and quotes that a setting keeps if it comes from a file of variables.
#[must_use]
pub fn unquote(text: &str) -> &str {
    let text = text.trim_start_matches('\u{feff}').trim();
    let inner = ['"', '\''].iter().find_map(|it| text.strip_prefix(*it)?.strip_suffix(*it));
    inner.map_or(text, str::trim)
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// Returns a text in four encodings: UTF-8 without and with a byte order mark, and UTF-16 in both byte orders.
    pub(crate) fn saved(text: &str) -> [Vec<u8>; 4] {
        let units = || text.encode_utf16();
        [
            text.as_bytes().to_vec(),
            [UTF8, text.as_bytes()].concat(),
            [vec![0xff, 0xfe], units().flat_map(u16::to_le_bytes).collect()].concat(),
            [vec![0xfe, 0xff], units().flat_map(u16::to_be_bytes).collect()].concat(),
        ]
    }

    #[test]
    fn text_is_the_same_however_it_was_saved_and_other_bytes_stay() {
        for bytes in saved("schlüssel 🔑") {
            assert_eq!(&*decode(&bytes), "schlüssel 🔑".as_bytes(), "{bytes:x?}");
        }
        // Half of a surrogate pair, half of a unit, and no mark at all.
        for bytes in [&b"\xff\xfe\x00\xd8"[..], b"\xfe\xff\x00a\x00", b"\xff\x00", b""] {
            assert_eq!(&*decode(bytes), bytes);
        }
    }

    #[test]
    fn white_space_inside_stays() {
        assert_eq!(trim("\u{a0}\ta b\r\n".as_bytes()), b"a b");
        assert_eq!(trim(b" \xff \n"), b"\xff");
        assert_eq!(trim(b"\r\n "), b"");
    }
}
