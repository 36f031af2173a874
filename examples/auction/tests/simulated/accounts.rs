//! Signing up.

use auction::error::Error;
use starlings_testing::World;

use crate::{sign_up, start};

#[test]
fn a_sign_up_can_be_repeated_but_takes_no_other_name_or_token() {
    World::seeds(1).run(async |world| {
        let [a, b, _] = start(&world).await?;
        let (token, other) = (&"1".repeat(32), &"2".repeat(32));
        sign_up(&a, "ada", token).await?;
        sign_up(&b, "ada", token).await?;
        assert!(matches!(sign_up(&b, "ada", other).await, Err(Error::NameTaken)));
        assert!(matches!(sign_up(&b, "bob", token).await, Err(Error::BadToken)));
        assert!(matches!(sign_up(&b, "bob", "short").await, Err(Error::BadToken)));
        assert_eq!(b.accounts.name(token).await?, "ada");

        let changed = b.accounts.sign_up("ada".into(), "other@example.org".into(), token);
        assert!(matches!(changed.await, Err(Error::OtherEmail)));
        assert_eq!(a.accounts.email("ada").await?, "ada@example.org");
        Ok(())
    });
}
