//! Connects to a host with several addresses, and uses the first that answers ("Happy Eyeballs").

use std::collections::VecDeque;
use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::task::JoinSet;

use super::DialError;

/// How long one address is tried before the next one is tried in parallel, so that an address that never answers does
/// not use up the time of the others. RFC 8305, section 8, recommends 250 ms.
const HEAD_START: Duration = Duration::from_millis(250);

/// Connects to the first candidate that answers. Candidates are tried in order. The next
/// attempt starts when one has failed, or after `HEAD_START`.
///
/// # Errors
/// The error of the last candidate that refused or failed its handshake, or else of the last that failed. A name often has an IPv6
/// address to which this machine has no route, and that error says nothing about the host.
///
/// # Cancel safety
/// Attempts in progress are dropped.
pub(super) async fn race<T, F>(
    candidates: Vec<SocketAddr>,
    connect: impl Fn(SocketAddr) -> F,
) -> Result<T, DialError>
where
    T: Send + 'static,
    F: Future<Output = Result<T, DialError>> + Send + 'static,
{
    let mut waiting = VecDeque::from(candidates);
    let mut attempts = JoinSet::new();
    let mut last =
        DialError::BadAddress("the host name resolved to no usable IP address".to_owned());
    loop {
        if let Some(next) = waiting.pop_front() {
            attempts.spawn(connect(next));
        }
        let ended = tokio::select! {
            ended = attempts.join_next() => ended,
            () = tokio::time::sleep(HEAD_START), if !waiting.is_empty() => continue,
        };
        let error = match ended {
            Some(Ok(Ok(connected))) => return Ok(connected),
            Some(Ok(Err(error))) => error,
            Some(Err(error)) => DialError::Unreachable(io::Error::other(error)),
            None => return Err(last),
        };
        if is_from_host(&error) || !is_from_host(&last) {
            last = error;
        }
    }
}

fn is_from_host(error: &DialError) -> bool {
    match error {
        DialError::BadAddress(_) => false,
        DialError::Unreachable(error) => error.kind() == io::ErrorKind::ConnectionRefused,
        DialError::Handshake(_) => true,
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;

    const SILENT: u16 = 1;
    const CLOSED: u16 = 2;
    const OPEN: u16 = 3;
    const NO_ROUTE: u16 = 4;

    fn at(port: u16) -> SocketAddr {
        ([127, 0, 0, 1], port).into()
    }

    async fn dial(ports: &[u16]) -> Result<u16, DialError> {
        let candidates = ports.iter().copied().map(at).collect();
        let connect = |candidate: SocketAddr| async move {
            match candidate.port() {
                SILENT => std::future::pending().await,
                CLOSED => Err(DialError::Unreachable(io::ErrorKind::ConnectionRefused.into())),
                NO_ROUTE => Err(DialError::Unreachable(io::ErrorKind::NetworkUnreachable.into())),
                port => Ok(port),
            }
        };
        race(candidates, connect).await
    }

    /// Goal: if the first address of a host never answers, the next one is reached long before the dial times
    /// out.
    #[tokio::test(start_paused = true)]
    async fn a_silent_address_does_not_hide_the_others() {
        let start = Instant::now();
        assert_eq!(dial(&[SILENT, SILENT, CLOSED, OPEN]).await.unwrap(), OPEN);
        assert_eq!(start.elapsed(), 2 * HEAD_START);
    }

    #[tokio::test(start_paused = true)]
    async fn an_address_without_a_route_does_not_hide_a_refusal() {
        for ports in [[CLOSED, NO_ROUTE], [NO_ROUTE, CLOSED]] {
            let Err(DialError::Unreachable(error)) = dial(&ports).await else { panic!() };
            assert_eq!(error.kind(), io::ErrorKind::ConnectionRefused);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn addresses_that_fail_are_followed_at_once_and_the_last_says_why() {
        let start = Instant::now();
        assert_eq!(dial(&[CLOSED, CLOSED, OPEN, SILENT]).await.unwrap(), OPEN);
        assert!(matches!(dial(&[CLOSED, CLOSED]).await, Err(DialError::Unreachable(_))));
        assert!(matches!(dial(&[]).await, Err(DialError::BadAddress(_))));
        assert_eq!(start.elapsed(), Duration::ZERO);
    }
}
