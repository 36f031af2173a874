//! Reads commands from a terminal with a line editor, or from a pipe.
//!
//! Input is read on a dedicated thread. That thread is abandoned when the shell exits, since a read from a terminal
//! cannot be cancelled.

use std::borrow::Cow;
use std::io::{self, BufRead as _, IsTerminal as _, Read as _};
use std::path::PathBuf;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};

#[cfg(unix)]
use nix::sys::termios::{SetArg, Termios, tcgetattr, tcsetattr};
use rustyline::completion::Completer;
use rustyline::error::ReadlineError;
use rustyline::history::FileHistory;
use rustyline::{CompletionType, Config, Context, Editor, Helper};
use starlings::runtime::internal::text;
use tokio::sync::mpsc;

use crate::completion::Cluster;

/// Longest command that is read from a pipe, in bytes. The rest of a longer line is read as another command.
const LINE_BYTES_MAX: u64 = 1 << 24;

/// Most lines that are read ahead of the running command.
const READ_AHEAD: usize = 16;

/// Turns off the terminal's bracketed paste mode, and moves past the prompt's line.
#[cfg(unix)]
const BRACKETED_PASTE_OFF: &[u8] = b"\x1b[?2004l\r\n";

/// The user's input, line by line.
#[derive(Debug)]
pub(crate) struct Input {
    lines: mpsc::Receiver<Vec<u8>>,
    terminal: Option<Terminal>,
}

/// A terminal with the line editor. It restores the settings on drop, because the editor's thread cannot do so if the
/// program exits at a prompt.
#[derive(Debug)]
struct Terminal {
    /// Sends a prompt to the line editor, which then reads a line.
    prompts: SyncSender<String>,
    is_prompting: bool,
    /// The settings of the terminal before the shell changed them.
    #[cfg(unix)]
    settings: Option<Termios>,
}

/// On Windows, the shell exits at a prompt only when its console is closed.
#[cfg(unix)]
impl Drop for Terminal {
    fn drop(&mut self) {
        if self.is_prompting
            && let Some(settings) = &self.settings
        {
            let _ = tcsetattr(io::stdin(), SetArg::TCSADRAIN, settings);
            let _ = io::Write::write_all(&mut io::stdout(), BRACKETED_PASTE_OFF);
        }
    }
}

impl Input {
    /// Reads standard input, with a prompt if it is a terminal and `prompts` is set.
    pub(crate) fn start(prompts: bool, cluster: Cluster) -> Self {
        let (sender, lines) = mpsc::channel(READ_AHEAD);
        if !prompts || !io::stdin().is_terminal() {
            std::thread::spawn(move || read_pipe(&sender));
            return Self { lines, terminal: None };
        }
        #[cfg(unix)]
        let settings = tcgetattr(io::stdin()).ok();
        let (prompts, asked) = sync_channel(1);
        std::thread::spawn(move || read_terminal(&sender, &asked, cluster));
        let terminal = Terminal {
            prompts,
            is_prompting: false,
            #[cfg(unix)]
            settings,
        };
        Self { lines, terminal: Some(terminal) }
    }

    /// An input that has already ended, which leaves standard input to the calling script.
    pub(crate) fn empty() -> Self {
        Self { lines: mpsc::channel(1).1, terminal: None }
    }

    pub(crate) fn is_terminal(&self) -> bool {
        self.terminal.is_some()
    }

    /// Returns the next line, or `None` at the end of the input.
    pub(crate) async fn next(&mut self, prompt: &str) -> Option<Vec<u8>> {
        if let Some(terminal) = &mut self.terminal {
            let _ = terminal.prompts.try_send(prompt.to_owned());
            terminal.is_prompting = true;
        }
        let line = self.lines.recv().await;
        if let Some(terminal) = &mut self.terminal {
            terminal.is_prompting = false;
        }
        line
    }
}

fn read_pipe(lines: &mpsc::Sender<Vec<u8>>) {
    let mut stdin = io::stdin().lock();
    loop {
        let mut line = Vec::new();
        let mut limited = (&mut stdin).take(LINE_BYTES_MAX);
        if !matches!(limited.read_until(b'\n', &mut line), Ok(1..)) {
            return;
        }
        // Editors on Windows begin a script with a byte order mark, and a line may end with only a carriage return.
        let decoded = text::decode(&line);
        let line = decoded.trim_ascii_end();
        if line.split(|byte| *byte == b'\r').any(|it| lines.blocking_send(it.to_vec()).is_err()) {
            return;
        }
    }
}

fn read_terminal(lines: &mpsc::Sender<Vec<u8>>, prompts: &Receiver<String>, cluster: Cluster) {
    let config =
        Config::builder().auto_add_history(true).completion_type(CompletionType::List).build();
    let Ok(mut editor) = Editor::<CommandCompleter, FileHistory>::with_config(config) else {
        return read_pipe(lines);
    };
    editor.set_helper(Some(CommandCompleter(cluster)));
    let history = history();
    if let Some(history) = &history {
        let _ = editor.load_history(history);
    }
    for prompt in prompts {
        let line = match editor.readline(&prompt) {
            Ok(line) => line,
            Err(ReadlineError::Interrupted) => String::new(),
            Err(_) => return,
        };
        if let Some(history) = &history {
            let _ = editor.append_history(history);
        }
        if lines.blocking_send(line.into_bytes()).is_err() {
            return;
        }
    }
}

fn history() -> Option<PathBuf> {
    std::env::home_dir().map(|home| home.join(".starlings_history"))
}

/// Completes commands and their arguments.
#[derive(Debug)]
struct CommandCompleter(Cluster);

impl Completer for CommandCompleter {
    type Candidate = String;

    fn complete(
        &self,
        line: &str,
        at: usize,
        _: &Context<'_>,
    ) -> rustyline::Result<(usize, Vec<String>)> {
        Ok(self.0.complete(line.get(..at).unwrap_or(line)))
    }
}

impl rustyline::hint::Hinter for CommandCompleter {
    type Hint = String;
}

impl rustyline::highlight::Highlighter for CommandCompleter {
    fn highlight<'l>(&self, line: &'l str, _: usize) -> Cow<'l, str> {
        line.into()
    }
}

impl rustyline::validate::Validator for CommandCompleter {}

impl Helper for CommandCompleter {}
