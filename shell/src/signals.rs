//! The requests to stop that the operating system sends to the process.

#[cfg(unix)]
pub(crate) use unix::{Interrupt, Terminate, ignore_hangup, interrupt, terminate};

#[cfg(unix)]
mod unix {
    use std::io;

    use tokio::signal::unix::{Signal, SignalKind, signal};

    pub(crate) type Interrupt = Signal;
    pub(crate) type Terminate = Signal;

    pub(crate) fn interrupt() -> io::Result<Interrupt> {
        signal(SignalKind::interrupt())
    }

    pub(crate) fn terminate() -> io::Result<Terminate> {
        signal(SignalKind::terminate())
    }

    /// Keeps the process running when its terminal is closed. tokio never removes a signal handler.
    pub(crate) fn ignore_hangup() -> io::Result<()> {
        signal(SignalKind::hangup()).map(drop)
    }
}

#[cfg(windows)]
pub(crate) use tokio::signal::windows::{
    CtrlC as Interrupt, CtrlClose as Terminate, ctrl_c as interrupt, ctrl_close as terminate,
};
