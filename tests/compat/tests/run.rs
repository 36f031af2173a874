//! Runs each program as its users did: it must end by itself, and without an error.

#[path = "../../fixtures/src/skipping.rs"]
mod skipping;

use std::io::{Read as _, pipe};
use std::process::Command;
use std::sync::{Mutex, PoisonError, mpsc};
use std::thread;
use std::time::Duration;

/// How long a program may take. Far above the seconds that each takes on a busy machine.
const DEADLINE: Duration = Duration::from_secs(120);

/// Held by the program that runs: some have timeouts that two at once could make a busy machine miss.
static TURN: Mutex<()> = Mutex::new(());

macro_rules! programs {
    ($($name:ident $path:tt)*) => {$(
        #[test]
        fn $name() {
            run(env!("CARGO_BIN_EXE_released-programs"), stringify!($name));
        }
    )*};
}

include!(concat!(env!("OUT_DIR"), "/programs.rs"));

#[test]
fn own_names() {
    run(env!("CARGO_BIN_EXE_own_names"), "own_names");
}

fn run(executable: &str, program: &str) {
    if program == "tls" && Command::new("openssl").arg("version").output().is_err() {
        return skipping::skip("there is no openssl");
    }
    let _turn = TURN.lock().unwrap_or_else(PoisonError::into_inner);
    let (mut reader, writer) = pipe().unwrap();
    let mut command = Command::new(executable);
    command.arg(program).stdout(writer.try_clone().unwrap()).stderr(writer);
    let mut child = command.spawn().unwrap();
    // The output ends when nobody holds a writing end, and this does.
    drop(command);
    let (sender, output) = mpsc::channel();
    thread::spawn(move || {
        let mut bytes = Vec::new();
        reader.read_to_end(&mut bytes).unwrap();
        sender.send(String::from_utf8_lossy(&bytes).into_owned()).unwrap();
    });
    let (output, is_late) = match output.recv_timeout(DEADLINE) {
        Ok(output) => (output, false),
        Err(_) => {
            child.kill().unwrap();
            (output.recv().unwrap(), true)
        }
    };
    let status = child.wait().unwrap();
    assert!(!is_late, "{program} took longer than {DEADLINE:?}:\n{output}");
    assert!(status.success(), "{program}: {status}\n{output}");
}
