//! What a request contains, and which status an error has.

use axum::extract::FromRequestParts;
use axum::http::{StatusCode, header::AUTHORIZATION, request::Parts};
use axum::response::{IntoResponse, Response};
use serde::Deserialize;

use crate::error::{AuctionError, Error};
use crate::house::House;

/// Replaces the text of an internal error, which can name nodes and the database.
const UNAVAILABLE: &str = "the service is unavailable, and the request may have taken effect";

#[derive(Deserialize)]
pub struct NewAccount {
    pub name: String,
    pub email: String,
    pub token: String,
}

#[derive(Deserialize)]
pub struct NewAuction {
    pub title: String,
    pub seconds: u64,
}

#[derive(Deserialize)]
pub struct NewBid {
    pub amount: u32,
}

#[derive(Deserialize)]
pub struct Listing {
    #[serde(default)]
    pub from: String,
}

/// The name of the account whose bearer token the request has.
pub struct User(pub String);

impl FromRequestParts<House> for User {
    type Rejection = Error;

    async fn from_request_parts(request: &mut Parts, house: &House) -> Result<Self, Error> {
        let header = request.headers.get(AUTHORIZATION).and_then(|value| value.to_str().ok());
        let token = header.and_then(|value| value.strip_prefix("Bearer "));
        Ok(Self(house.accounts.name(token.ok_or(Error::NotSignedUp)?).await?))
    }
}

impl IntoResponse for Error {
    fn into_response(self) -> Response {
        use AuctionError::{BelowHistory, Closed, Exists, NotFound, TooLow};
        let status = match self {
            Self::BadText(..) | Self::BadName | Self::BadToken => StatusCode::BAD_REQUEST,
            Self::BadId | Self::EarlyId | Self::BadDuration => StatusCode::BAD_REQUEST,
            Self::NotSignedUp => StatusCode::UNAUTHORIZED,
            Self::Auction(NotFound) => StatusCode::NOT_FOUND,
            Self::NameTaken | Self::OtherEmail => StatusCode::CONFLICT,
            Self::Auction(Exists | Closed | TooLow(_)) => StatusCode::CONFLICT,
            Self::Auction(BelowHistory(_)) => StatusCode::GONE,
            Self::RateLimited | Self::TooManyFeeds => StatusCode::TOO_MANY_REQUESTS,
            Self::Full(_) => StatusCode::SERVICE_UNAVAILABLE,
            Self::Call(_) | Self::Store(_) | Self::Cache(_) | Self::Topic(_) => {
                eprintln!("a request has failed: {self}");
                return (StatusCode::SERVICE_UNAVAILABLE, UNAVAILABLE).into_response();
            }
        };
        (status, self.to_string()).into_response()
    }
}
