//! The HTTP routes. Sessions are in a cache, so any node can serve any request.

use std::time::Duration;

use axum::extract::{Path, State, WebSocketUpgrade};
use axum::http::{StatusCode, header::CONTENT_SECURITY_POLICY, header::CONTENT_TYPE};
use axum::response::{Html, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use starlings::caches::{CacheError, Confirm};
use starlings::prelude::*;

use crate::connection::Connection;
use crate::game::RESULTS;
use crate::protocol::{Scores, new_id};

/// The cache of user names, by token.
pub const SESSIONS: &str = "sessions";

const SESSION_TTL: Duration = Duration::from_secs(24 * 3600);
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(5);
const NAME_CHARS_MAX: usize = 40;
const REQUEST_BYTES_MAX: usize = 1024;

type Answer<T> = Result<T, StatusCode>;

pub fn routes(node: Node) -> Router {
    let policy = [(CONTENT_SECURITY_POLICY, "default-src 'self'; img-src data:")];
    let script = [(CONTENT_TYPE, "text/javascript")];
    Router::new()
        .route("/", get((policy, Html(include_str!("../page/index.html")))))
        .route("/page.js", get((script, include_str!("../page/page.js"))))
        .route("/sessions", post(log_in))
        .route("/sessions/{token}", get(user_of))
        .route("/sessions/{token}/socket", get(connect))
        .route("/results/{id}", get(result))
        .with_state(node)
}

/// Returns a token. A real service would check a password first.
async fn log_in(node: State<Node>, user: String) -> Answer<String> {
    let fits = (1..=NAME_CHARS_MAX).contains(&user.chars().count());
    if !fits || user.trim() != user || user.contains(char::is_control) {
        return Err(StatusCode::BAD_REQUEST);
    }

    let (sessions, token) = (node.cache(SESSIONS).map_err(unavailable)?, new_id());
    sessions.put_with_ttl(&token, &user, SESSION_TTL).map_err(unavailable)?;
    // The client's next request may reach another node.
    sessions.confirm(Confirm::Connected, CONFIRM_TIMEOUT).await.map_err(unavailable)?;
    Ok(token)
}

async fn user_of(node: State<Node>, token: Path<String>) -> Answer<String> {
    let user = node.cache(SESSIONS).and_then(|sessions| sessions.get(&token));
    user.map_err(unavailable)?.ok_or(StatusCode::UNAUTHORIZED)
}

async fn connect(node: State<Node>, token: Path<String>, ws: WebSocketUpgrade) -> Answer<Response> {
    let user = user_of(node.clone(), token).await?;
    let ws = ws.max_frame_size(REQUEST_BYTES_MAX).max_message_size(REQUEST_BYTES_MAX);
    Ok(ws.on_upgrade(async move |socket| {
        // If the actor does not start, the socket closes, and the client tries again.
        let _ = node.spawn::<Connection>((user, socket)).await;
    }))
}

async fn result(node: State<Node>, id: Path<String>) -> Answer<Json<Scores>> {
    let scores = node.cache(RESULTS).and_then(|results| results.get(&id));
    scores.map_err(unavailable)?.map(Json).ok_or(StatusCode::NOT_FOUND)
}

fn unavailable(_: CacheError) -> StatusCode {
    StatusCode::SERVICE_UNAVAILABLE
}
