//! Turns the bytes of a file into text, whichever encoding it was saved in.

use std::borrow::Cow;

const BYTE_ORDER_MARK: char = '\u{feff}';

/// Converts text to UTF-8 without a byte order mark. UTF-16 is recognized by its byte order mark, which Notepad and
/// PowerShell write. Other bytes are returned unchanged, because a secret need not be text.
#[must_use]
pub fn decode(bytes: &[u8]) -> Cow<'_, [u8]> {
    let decoded = match bytes {
        [0xff, 0xfe, rest @ ..] => String::from_utf16le(rest),
        [0xfe, 0xff, rest @ ..] => String::from_utf16be(rest),
        [0xef, 0xbb, 0xbf, rest @ ..] | rest => return Cow::Borrowed(rest),
    };
    decoded.map_or(Cow::Borrowed(bytes), |text| Cow::Owned(text.into_bytes()))
}

/// Whether a character is white space or a byte order mark. Both surround a setting that was copied from a file without
/// [`decode`], as when a shell reads the file into a variable.
#[must_use]
pub const fn is_blank(letter: char) -> bool {
    letter.is_whitespace() || letter == BYTE_ORDER_MARK
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_the_same_however_it_was_saved() {
        let text = "schlüssel 🔑";
        let marked = format!("{BYTE_ORDER_MARK}{text}");
        let utf16 = |unit: fn(u16) -> [u8; 2]| marked.encode_utf16().flat_map(unit).collect();
        let saved: [Vec<u8>; 4] =
            [text.into(), marked.clone().into(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)];
        for bytes in saved {
            assert_eq!(&*decode(&bytes), text.as_bytes(), "{bytes:x?}");
        }
    }

    #[test]
    fn other_bytes_stay() {
        // Half of a surrogate pair, half of a unit, and no mark at all.
        for bytes in [&b"\xff\xfe\x00\xd8"[..], b"\xfe\xff\x00a\x00", b"\xff\x00", b""] {
            assert_eq!(&*decode(bytes), bytes);
        }
    }
}
