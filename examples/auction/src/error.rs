//! Why a request fails.

use serde::{Deserialize, Serialize};
use starlings::caches::CacheError;
use starlings::prelude::*;
use starlings_pubsub::TopicError;

/// The error of an auction's actor, which may be sent to another node. The auction has not changed.
#[derive(Debug, Serialize, Deserialize, thiserror::Error)]
pub enum AuctionError {
    #[error("there is no such auction")]
    NotFound,
    #[error("an auction with this id exists already")]
    Exists,
    #[error("the auction has closed")]
    Closed,
    #[error("a bid must be higher than {0}")]
    TooLow(u32),
    #[error("a bid must be higher than {0}; if this bid was placed earlier, it has been outbid")]
    BelowHistory(u32),
}

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("{0} must have 1 to {1} characters, no control characters and no spaces around it")]
    BadText(&'static str, usize),
    #[error("a name must have no invisible characters")]
    BadName,
    #[error("a token must be new, and have at least 32 ASCII characters without spaces")]
    BadToken,
    #[error("an auction's id must not sort before those that /new-id returns")]
    EarlyId,
    #[error("an auction's id must have only lower-case letters, digits and hyphens")]
    BadId,
    #[error("an auction must last between one second and a week")]
    BadDuration,
    #[error("this name is taken")]
    NameTaken,
    #[error("you have already signed up with this name and another email address")]
    OtherEmail,
    #[error("the token is missing or unknown: sign up first")]
    NotSignedUp,
    #[error("too many requests: try again in a minute")]
    RateLimited,
    #[error("this account watches too many auctions: close a tab")]
    TooManyFeeds,
    #[error("there is no room for more {0}")]
    Full(&'static str),
    #[error(transparent)]
    Auction(#[from] AuctionError),
    #[error("the actor did not answer: {0}")]
    Call(#[from] RefError),
    #[error("the store is unavailable: {0}")]
    Store(#[from] TableError),
    #[error("the rate limit is unavailable: {0}")]
    Cache(#[from] CacheError),
    #[error("live updates are unavailable: {0}")]
    Topic(#[from] TopicError),
}

/// Checks a text from a client. Markup is allowed, because the page shows every text as text.
pub fn check_text(field: &'static str, text: &str, chars_max: usize) -> Result<(), Error> {
    let fits = (1..=chars_max).contains(&text.chars().count());
    // These characters override the writing direction, and would reverse an amount that follows the text.
    let is_directional =
        |letter| matches!(letter, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    let is_plain = text.trim() == text
        && !text.contains(|letter| is_directional(letter) || char::is_control(letter));
    if fits && is_plain { Ok(()) } else { Err(Error::BadText(field, chars_max)) }
}
