//! A client with an account.

use std::io::Write as _;
use std::net::TcpStream;

use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::{DEADLINE, http, until};

#[derive(Default)]
pub struct Client {
    pub name: String,
    pub token: String,
}

impl Client {
    pub fn sign_up(address: &str, name: &str) -> Self {
        let token = format!("{:032x}", rand::random::<u128>());
        let account = json!({"name": name, "email": "bidder@example.org", "token": token});
        let (status, body) = Self::default().post(address, "/accounts", account);
        assert_eq!(status, 200, "{body}");
        Self { name: name.into(), token }
    }

    /// Returns the status and the body. The status is 0 if there is no response.
    pub fn post(&self, address: &str, path: &str, body: Value) -> (u16, String) {
        self.send(address, "POST", path, &body.to_string())
    }

    pub fn open(&self, address: &str, id: &str, title: &str, seconds: u64) -> u16 {
        let auction = json!({"title": title, "seconds": seconds});
        self.post(address, &format!("/auctions/{id}"), auction).0
    }

    pub fn bid(&self, address: &str, id: &str, amount: u32) -> u16 {
        self.post(address, &format!("/auctions/{id}/bids"), json!({"amount": amount})).0
    }

    /// Repeats the request while the node is unavailable.
    pub fn get<T: DeserializeOwned>(&self, address: &str, path: &str) -> T {
        let (status, body) = until(|| self.send(address, "GET", path, ""), |it| it.0 != 503);
        assert_eq!(status, 200, "{path}: {body}");
        serde_json::from_str(&body).unwrap()
    }

    /// Requests a feed, and returns its connection once the response has begun.
    pub fn watch(&self, address: &str, id: &str) -> TcpStream {
        let mut stream = TcpStream::connect(address).unwrap();
        stream.set_read_timeout(Some(DEADLINE)).unwrap();
        write!(stream, "{}\r\n\r\n", self.head("GET", &format!("/auctions/{id}/feed"))).unwrap();
        stream.peek(&mut [0]).unwrap();
        stream
    }

    fn send(&self, address: &str, method: &str, path: &str, body: &str) -> (u16, String) {
        let answer = http::send(address, &self.head(method, path), body);
        answer.map_or_else(|error| (0, error.to_string()), |(status, _, body)| (status, body))
    }

    fn head(&self, method: &str, path: &str) -> String {
        let headers = "Content-Type: application/json\r\nAuthorization: Bearer";
        format!("{method} {path} HTTP/1.0\r\n{headers} {}", self.token)
    }
}
