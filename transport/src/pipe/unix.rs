//! Unix sockets, for nodes on one machine. Addresses have the form `unix:PATH`.
//!
//! A process that is killed leaves its socket file behind. A listener removes such a stale file, but must not remove
//! one that is in use. So it holds a lock on `PATH.lock`, which the system releases when the process exits, and
//! replaces the socket file only under that lock. The lock file is never removed, because two processes could then lock
//! two different files of that name.

use std::fs::{self, File, TryLockError};
use std::io;
use std::os::unix::fs::FileTypeExt as _;
use std::path::{Path, PathBuf};

use starlings_runtime::BoxFuture;
use tokio::net::{UnixListener, UnixStream};

use super::{Connection, DialError, Pipe, PipeListener};

#[cfg(test)]
mod tests;

const SCHEME: &str = "unix:";

/// The maximum length of a socket's path in bytes. Every Unix accepts this length (Linux accepts 107, macOS 103).
const PATH_BYTES_MAX: usize = 103;

/// The transport over Unix domain sockets.
///
/// The permissions of the socket file decide who may connect: only its owner, unless the listening process has a
/// permissive umask.
///
/// ```
/// # use starlings_transport::pipe::{Pipe, UnixPipe};
/// # fn doc() -> Result<(), String> {
/// UnixPipe.check("unix:/run/shop/a.sock")?;
/// # Ok(()) }
/// # doc().unwrap();
/// ```
#[derive(Debug, Clone, Copy, Default)]
pub struct UnixPipe;

impl Pipe for UnixPipe {
    fn check(&self, address: &str) -> Result<(), String> {
        path(address).map(drop)
    }

    fn dial_beside(
        &self,
        address: &str,
        _remote: Option<&str>,
    ) -> BoxFuture<'static, Result<Connection, DialError>> {
        let path = path(address);
        let remote = address.to_owned();
        Box::pin(async move {
            let path = path.map_err(DialError::BadAddress)?;
            Ok(connection(UnixStream::connect(path).await?, remote))
        })
    }

    fn listen(&self, address: &str) -> BoxFuture<'static, io::Result<Box<dyn PipeListener>>> {
        let path = path(address);
        Box::pin(async move {
            let invalid = |why| io::Error::new(io::ErrorKind::InvalidInput, why);
            let path = path.map_err(invalid)?;
            let lock = lock(&path)?;
            remove_stale(&path).await?;
            let listener = UnixListener::bind(&path)?;
            Ok(Box::new(Listener { listener, path, _lock: lock }) as Box<dyn PipeListener>)
        })
    }
}

fn path(address: &str) -> Result<PathBuf, String> {
    match address.strip_prefix(SCHEME) {
        Some(path) if path.len() > PATH_BYTES_MAX => {
            Err(format!("the path is longer than {PATH_BYTES_MAX} bytes"))
        }
        Some(path) if !path.is_empty() && !path.contains('\0') => Ok(path.into()),
        Some(_) | None => Err("the address must have the form unix:PATH".to_owned()),
    }
}

/// Makes this process the only one that may listen at a path.
fn lock(path: &Path) -> io::Result<Locked> {
    let mut lock_path = path.as_os_str().to_owned();
    lock_path.push(".lock");
    let file = File::options().create(true).truncate(false).write(true).open(lock_path)?;
    match file.try_lock() {
        Ok(()) => Ok(Locked(file)),
        Err(TryLockError::WouldBlock) => Err(io::ErrorKind::AddrInUse.into()),
        Err(TryLockError::Error(error)) => Err(error),
    }
}

/// A locked file. It is unlocked explicitly, since a child process that is being started has a copy of the descriptor,
/// and would keep the lock until its `exec`.
#[derive(Debug)]
struct Locked(File);

impl Drop for Locked {
    fn drop(&mut self) {
        let _ = self.0.unlock();
    }
}

/// Removes a stale socket file. If the socket still answers, it belongs to a program that does not use the lock, and is
/// left alone.
async fn remove_stale(path: &Path) -> io::Result<()> {
    match fs::symlink_metadata(path) {
        Ok(metadata) if !metadata.file_type().is_socket() => Err(io::Error::new(
            io::ErrorKind::AlreadyExists,
            "the path is taken by a file that is not a socket",
        )),
        Ok(_) => match UnixStream::connect(path).await {
            Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => fs::remove_file(path),
            Ok(_) | Err(_) => Err(io::ErrorKind::AddrInUse.into()),
        },
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error),
    }
}

#[derive(Debug)]
struct Listener {
    listener: UnixListener,
    path: PathBuf,
    /// Released after the socket file is removed, so that the file of another process is never removed.
    _lock: Locked,
}

impl PipeListener for Listener {
    fn accept(&self) -> BoxFuture<'_, io::Result<Connection>> {
        Box::pin(async {
            let (stream, _) = self.listener.accept().await?;
            // A dialler has no path. Its process id is the best name for logs.
            let process = stream.peer_cred().ok().and_then(|peer| peer.pid());
            let remote = process.map_or_else(|| SCHEME.to_owned(), |id| format!("process {id}"));
            Ok(connection(stream, remote))
        })
    }

    fn local_address(&self) -> String {
        format!("{SCHEME}{}", self.path.display())
    }

    fn leaves_datagrams(&self) -> bool {
        false
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.path);
    }
}

fn connection(stream: UnixStream, remote_address: String) -> Connection {
    let (read, write) = stream.into_split();
    Connection::new(read, write, remote_address)
}
