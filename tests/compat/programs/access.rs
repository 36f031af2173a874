//! A tool reads the cookie and the certificates of a service from the service's variables.

use starlings::prelude::*;
use starlings_runner::Access;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let access = Access::parse([("STARLINGS_COOKIE", "'secret'"), ("STARLINGS_STORE", "ignored")])?;
    assert_eq!(access.cookies()?[0], b"secret");
    assert!(!format!("{access:?}").contains("secret"));
    assert!(Access::parse([("STARLINGS_TLS_CA_FILE", "ca.pem")]).is_err());
    let builder = Node::builder("tool@localhost").cookies(access.cookies()?);

    #[cfg(feature = "tls")]
    if let Some(credentials) = access.credentials()? {
        use starlings::pipe::{CredentialsError, TlsPipe};

        assert!(!matches!(credentials.check(), Err(CredentialsError::Expired { .. })));
        let name = "tool@localhost".parse()?;
        assert!(credentials.identity().is_some_and(|identity| identity.allows(&name)));
        let _ = builder.pipe(TlsPipe::new(credentials));
    }
    Ok(())
}
