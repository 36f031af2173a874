//! Reads secrets and settings from files, without the white space and the quotes that surround them there.

use std::path::Path;
use std::{fs, io};

pub use starlings_runtime::internal::text::decode;
use starlings_runtime::internal::text::is_blank;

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
    let text = text.trim_matches(is_blank);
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
            format!("\u{feff}{text}").into_bytes(),
            [vec![0xff, 0xfe], units().flat_map(u16::to_le_bytes).collect()].concat(),
            [vec![0xfe, 0xff], units().flat_map(u16::to_be_bytes).collect()].concat(),
        ]
    }

    #[test]
    fn white_space_inside_stays() {
        assert_eq!(trim("\u{a0}\ta b\r\n".as_bytes()), b"a b");
        assert_eq!(trim(b" \xff \n"), b"\xff");
        assert_eq!(trim(b"\r\n "), b"");
    }
}
