//! Runs each program as its users did: it must end by itself, and without an error.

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
    ($($(#[$condition:meta])* $name:ident)*) => {$(
        $(#[$condition])*
        #[test]
        fn $name() {
            run(env!(concat!("CARGO_BIN_EXE_", stringify!($name))));
        }
    )*};
}

programs! {
    backups
    cache
    caches
    functions
    groups
    hello
    interop
    databases
    job_store
    jobs
    named_values
    names
    observer
    own_names
    paused_clock
    persist
    prefetch
    problems
    proto_structs
    refs
    row_operations
    remote_spawn
    renamed
    saved_state
    scopes
    services
    state_machine
    supervision
    surface
    tables
    tasks
    testing
    timers
    #[cfg(feature = "tls")]
    tls
    topics
    voters
    waiting
}

fn run(program: &str) {
    let _turn = TURN.lock().unwrap_or_else(PoisonError::into_inner);
    let (mut reader, writer) = pipe().unwrap();
    let mut command = Command::new(program);
    command.stdout(writer.try_clone().unwrap()).stderr(writer);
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
