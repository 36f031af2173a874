//! A client's session and WebSocket.

use std::error::Error;
use std::io::ErrorKind;
use std::net::TcpStream;

use serde_json::Value;
use starlings_fixtures::{DEADLINE, ms};
use tungstenite::{Message, WebSocket};

use crate::{http, until};

/// Returns the status, and the token if there is one.
pub fn try_log_in(address: &str, user: &str) -> (u16, String) {
    let (status, _, token) = http::send(address, "POST /sessions HTTP/1.0", user).unwrap();
    (status, token)
}

pub fn log_in(address: &str, user: &str) -> String {
    until(|| try_log_in(address, user), |(status, _)| *status == 200).1
}

#[derive(Debug)]
pub struct Client(WebSocket<TcpStream>);

impl Client {
    pub fn connect(address: &str, token: &str) -> Result<Self, Box<dyn Error>> {
        let stream = TcpStream::connect(address)?;
        stream.set_read_timeout(Some(DEADLINE))?;
        let url = format!("ws://{address}/sessions/{token}/socket");
        let (socket, _) = tungstenite::client(url, stream)?;

        socket.get_ref().set_read_timeout(Some(ms(100)))?;
        Ok(Self(socket))
    }

    /// A failure shows at the next read.
    pub fn send(&mut self, request: &Value) {
        let _ = self.0.send(Message::text(request.to_string()));
    }

    /// Returns the next event, or `Null` if none arrives within a moment, or else why the socket has closed.
    pub fn read(&mut self) -> Result<Value, String> {
        match self.0.read() {
            Ok(Message::Text(text)) => Ok(serde_json::from_str(&text).unwrap()),
            Ok(Message::Close(Some(frame))) => Err(format!("code {}", frame.code)),
            Ok(_) => Ok(Value::Null),
            Err(tungstenite::Error::Io(error))
                if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) =>
            {
                Ok(Value::Null)
            }
            Err(error) => Err(error.to_string()),
        }
    }

    /// Waits for the next event, or for the socket to close.
    pub fn next(&mut self) -> Result<Value, String> {
        until(|| self.read(), |outcome| *outcome != Ok(Value::Null))
    }
}
