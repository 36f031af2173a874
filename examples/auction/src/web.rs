//! The HTTP routes. Any node can serve any request.

mod protocol;

use std::net::SocketAddr;
use std::time::Duration;

use axum::extract::{ConnectInfo, DefaultBodyLimit, Path, Query, State};
use axum::http::header::{CONTENT_SECURITY_POLICY, CONTENT_TYPE};
use axum::response::sse::{Event, KeepAlive, Sse};
use axum::response::{Html, IntoResponse};
use axum::routing::{get, post};
use axum::{Json, Router};
use futures_util::{StreamExt as _, stream};

use crate::error::{Error, check_text};
use crate::feed::{Feed, Update};
use crate::house::House;
use crate::lot::{Bid, Lot, View};
use crate::mail::Mail;
use protocol::{Listing, NewAccount, NewAuction, NewBid, User};

const SECONDS_MAX: u64 = 7 * 24 * 60 * 60;
const BODY_BYTES_MAX: usize = 4 << 10;
/// A quiet feed sends a comment this often, so that the page can tell it from a frozen node.
const KEEP_ALIVE: Duration = Duration::from_secs(2);

type Reply<T> = Result<Json<T>, Error>;

pub fn routes(house: House) -> Router {
    let policy = [(CONTENT_SECURITY_POLICY, "default-src 'self'; img-src data:")];
    let file = |kind, text: &'static str| get(([(CONTENT_TYPE, kind)], text));
    Router::new()
        .route("/", get((policy, Html(include_str!("../page/index.html")))))
        .route("/page.js", file("text/javascript", include_str!("../page/page.js")))
        .route("/page.css", file("text/css", include_str!("../page/page.css")))
        .route("/accounts", post(sign_up))
        .route("/mails", get(mails))
        .route("/new-id", get(async |house: State<House>| Json(house.new_id())))
        .route("/auctions", get(list))
        .route("/auctions/{id}", get(view).post(open))
        .route("/auctions/{id}/bids", get(bids).post(bid))
        .route("/auctions/{id}/feed", get(feed))
        .layer(DefaultBodyLimit::max(BODY_BYTES_MAX))
        .with_state(house)
}

async fn sign_up(
    house: State<House>,
    client: ConnectInfo<SocketAddr>,
    Json(new): Json<NewAccount>,
) -> Reply<()> {
    house.count_write(&format!("address {}", client.ip()))?;
    Ok(Json(house.accounts.sign_up(new.name, new.email, &new.token).await?))
}

async fn mails(house: State<House>, User(name): User) -> Reply<Vec<Mail>> {
    Ok(Json(house.mail_log(&name).mails().await?))
}

async fn list(house: State<House>, listing: Query<Listing>) -> Reply<Vec<(String, Lot)>> {
    Ok(Json(house.list(&listing.from).await?))
}

async fn view(house: State<House>, id: Path<String>) -> Reply<View> {
    Ok(Json(house.existing_auction(&id).await?.view().await??))
}

async fn open(
    house: State<House>,
    id: Path<String>,
    User(name): User,
    Json(new): Json<NewAuction>,
) -> Reply<View> {
    house.count_write(&format!("account {name}"))?;
    house.check_new_id(&id)?;
    check_text("a title", &new.title, 80)?;
    if !(1..=SECONDS_MAX).contains(&new.seconds) {
        return Err(Error::BadDuration);
    }
    Ok(Json(house.auction(&id)?.open(new.title, Duration::from_secs(new.seconds)).await??))
}

async fn bids(house: State<House>, id: Path<String>) -> Reply<Vec<Bid>> {
    Ok(Json(house.existing_auction(&id).await?.bids().await??))
}

async fn bid(
    house: State<House>,
    id: Path<String>,
    User(bidder): User,
    Json(new): Json<NewBid>,
) -> Reply<View> {
    house.count_write(&format!("account {bidder}"))?;
    Ok(Json(house.auction(&id)?.bid(Bid { bidder, amount: new.amount }).await??))
}

/// Serves a feed as server-sent events. The runner ends its subscriptions when the server must stop.
async fn feed(
    house: State<House>,
    id: Path<String>,
    User(name): User,
) -> Result<impl IntoResponse, Error> {
    let (view, feed) = Feed::open(&house, &id, &name).await?;
    let later = stream::unfold(feed, |mut feed| async { Some((feed.next().await?, feed)) });
    let updates = stream::iter([Update::View(view)]).chain(later);
    let events = updates.map(|update| Event::default().json_data(update));
    Ok(Sse::new(events).keep_alive(KeepAlive::new().interval(KEEP_ALIVE)))
}
