//! Escapes untrusted text for display in logs and terminals.

use std::fmt::{self, Write};

/// Displays untrusted text safely, by escaping control characters such as `\n` and `\u{1b}`. The text stays on one line
/// in a log, and cannot control a terminal.
///
/// Errors and exit reasons display text from other programs in this way.
///
/// ```
/// let reason = "no such order\n2026-01-01 ERROR forged \u{1b}[31m";
/// let shown = starlings_runtime::Escaped(reason).to_string();
/// assert_eq!(shown, r"no such order\n2026-01-01 ERROR forged \u{1b}[31m");
/// ```
#[derive(Debug, Clone, Copy)]
pub struct Escaped<T>(pub T);

impl<T: fmt::Display> fmt::Display for Escaped<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(Escaping(f), "{}", self.0)
    }
}

struct Escaping<'a, 'b>(&'a mut fmt::Formatter<'b>);

impl Write for Escaping<'_, '_> {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        let mut rest = text;
        while let Some((at, control)) =
            rest.char_indices().find(|(_, character)| is_control(*character))
        {
            let (before, after) = rest.split_at(at);
            self.0.write_str(before)?;
            write!(self.0, "{}", control.escape_default())?;
            rest = after.get(control.len_utf8()..).unwrap_or_default();
        }
        self.0.write_str(rest)
    }
}

/// Whether a character controls the terminal, ends a line, or changes the direction of the following text.
fn is_control(character: char) -> bool {
    character.is_control()
        || matches!(character, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

#[cfg(test)]
mod tests {
    use crate::remote::carrier::OutletError;
    use crate::{CallError, CastError, ConnectError, DownReason, ExitReason, RunError, SpawnError};

    /// Goal: whatever untrusted text they contain, errors and reasons display as one line without control characters.
    #[test]
    fn errors_and_reasons_show_texts_of_others_as_text() {
        let text = "a\nb\r\u{1b}[2J\u{7}\u{8}\u{9b}\u{85}\u{61c}\u{200f}\u{2028}\u{202e}\u{2066}é\u{301}ไม่ 👩‍🚀";
        let why = || text.to_owned();
        let node = "a@h".parse::<crate::NodeId>().unwrap();
        let name = why();
        let known = vec![why()];
        let address = why();
        let shown = [
            ExitReason::error(text).to_string(),
            ExitReason::Panic(why()).to_string(),
            ExitReason::custom(text, text).to_string(),
            DownReason::HandshakeFailed(why()).to_string(),
            DownReason::ProtocolError(why()).to_string(),
            CastError::BadMessage(why()).to_string(),
            CallError::BadMessage(why()).to_string(),
            CallError::Down(ExitReason::error(text)).to_string(),
            SpawnError::BadArguments(why()).to_string(),
            SpawnError::InitFailed(ExitReason::error(text)).to_string(),
            SpawnError::NotSpawnable { node: node.clone(), name, known }.to_string(),
            RunError::BadArguments(why()).to_string(),
            RunError::Panicked(why()).to_string(),
            RunError::BadOutput(why()).to_string(),
            OutletError::Encode(why()).to_string(),
            ConnectError::BadAddress { address: why(), why: why() }.to_string(),
            ConnectError::Unreachable { node: node.clone(), address, why: why() }.to_string(),
            ConnectError::HandshakeFailed { node, why: why() }.to_string(),
        ];
        for shown in shown {
            assert!(!shown.chars().any(super::is_control), "{shown:?}");
            assert!(shown.contains(r"a\nb\r\u{1b}[2J"), "{shown}");
        }
        let shown = ExitReason::error(text).to_string();
        assert!(shown.ends_with("é\u{301}ไม่ 👩‍🚀"), "{shown}");
    }
}
