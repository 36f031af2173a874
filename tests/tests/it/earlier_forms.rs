//! The deprecated names and methods: each use of them compiles, and does what its successor does.

#![expect(deprecated, reason = "they are what is tested")]

use starlings::discovery::{self, DiscoveryError, Here, LookError, Looking, Named};

const _: fn(Here) -> discovery::LocalNode = |node| node;
const _: fn(Looking) -> discovery::StrategyStatus = |status| status;
const _: fn(Named) -> discovery::NamedNode =
    |Named { cluster, node, address }| Named { cluster, node, address };

#[test]
fn the_earlier_name_of_an_error_makes_and_matches_it() {
    let made: Result<(), LookError> = Err(LookError("why".to_owned()));
    assert_eq!(made, Err(DiscoveryError("why".to_owned())));
    assert!(matches!(made, Err(LookError(why)) if why == "why"));
}
