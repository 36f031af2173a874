//! Tests of behaviour that is specific to Unix domain sockets.

use std::fs;
use std::os::unix::net::UnixListener as Foreign;
use std::path::Path;

use super::{PATH_BYTES_MAX, UnixPipe};
use crate::pipe::{DialError, Pipe};

fn address(path: &Path) -> String {
    format!("unix:{}", path.display())
}

/// Goal: after a crash, a node can listen again, and no running process loses its socket.
#[tokio::test]
async fn stale_socket_is_replaced_and_one_in_use_is_not() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("a.sock");
    let address = address(&path);
    // Create the stale file that a killed process would leave. The standard library does not remove it.
    drop(Foreign::bind(&path).unwrap());
    let listener = UnixPipe.listen(&address).await.unwrap();
    assert!(UnixPipe.listen(&address).await.is_err(), "one of our listeners is using the socket");
    assert!(UnixPipe.dial(&address).await.is_ok());
    drop(listener);
    assert!(!path.exists());

    let foreign = Foreign::bind(&path).unwrap();
    assert!(UnixPipe.listen(&address).await.is_err(), "another program is using the socket");
    drop(foreign);
    assert!(UnixPipe.listen(&address).await.is_ok());
}

/// Goal: if two processes start at once and find the same stale socket, only one replaces it.
/// Method: the other process has the lock, but does not listen yet.
#[tokio::test]
async fn socket_that_another_process_is_replacing_is_left_alone() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("a.sock");
    drop(Foreign::bind(&path).unwrap());
    let other = super::lock(&path).unwrap();
    let refused = UnixPipe.listen(&address(&path)).await.unwrap_err();
    assert_eq!(refused.kind(), std::io::ErrorKind::AddrInUse);
    assert!(path.exists());
    drop(other);
    assert!(UnixPipe.listen(&address(&path)).await.is_ok());
}

#[tokio::test]
async fn file_that_is_no_socket_is_left_alone() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("letter");
    fs::write(&path, "dear reader").unwrap();
    assert!(UnixPipe.listen(&address(&path)).await.is_err());
    assert_eq!(fs::read_to_string(&path).unwrap(), "dear reader");
    assert!(matches!(UnixPipe.dial(&address(&path)).await, Err(DialError::Unreachable(_))));
}

#[test]
fn longest_path_is_taken_and_a_longer_one_is_not() {
    let path = |bytes: usize| format!("unix:/{}", "x".repeat(bytes - 1));
    assert!(UnixPipe.check(&path(PATH_BYTES_MAX)).is_ok());
    assert!(UnixPipe.check(&path(PATH_BYTES_MAX + 1)).is_err());
    assert!(UnixPipe.check("unix:/a\0b").is_err());
}

#[test]
fn a_lock_is_released_while_a_copy_of_its_descriptor_is_open() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("a.sock");
    let locked = super::lock(&path).unwrap();
    let _inherited = locked.0.try_clone().unwrap();
    assert!(super::lock(&path).is_err());
    drop(locked);
    super::lock(&path).unwrap();
}
