//! The fan-out on NATS, through a minimal client of its text protocol. Each process has one connection, and only counts the
//! messages of its subscriptions.

use std::io::{BufRead as _, BufReader, BufWriter, Read as _, Write as _};
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use super::EVENT_BYTES;
use super::fanout::{EVENTS_PER_ROUND, Pacing, SUBSCRIBERS, WAIT_MAX};
use crate::child::{Result, Server, payload};
use crate::servers::free_port;

const BUFFER_BYTES: usize = 256 << 10;

/// A running server, which is killed when this value is dropped.
struct NatsServer(Child);

impl Drop for NatsServer {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

struct Connection {
    reader: BufReader<TcpStream>,
    writer: BufWriter<TcpStream>,
    line: Vec<u8>,
    payload: Vec<u8>,
}

impl Connection {
    /// Connects, and returns once the server has made `count` subscriptions to a subject.
    fn open(address: &str, subject: &str, count: usize) -> Result<Self> {
        let stream = TcpStream::connect(address)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(WAIT_MAX))?;
        let mut connection = Self {
            reader: BufReader::with_capacity(BUFFER_BYTES, stream.try_clone()?),
            writer: BufWriter::with_capacity(BUFFER_BYTES, stream),
            line: Vec::new(),
            payload: Vec::new(),
        };
        connection
            .writer
            .write_all(b"CONNECT {\"verbose\":false}\r\n")?;
        for id in 0..count {
            write!(connection.writer, "SUB {subject} {id}\r\n")?;
        }
        connection.writer.write_all(b"PING\r\n")?;
        connection.writer.flush()?;
        while connection.line != b"PONG\r\n" {
            connection.read_line()?;
        }
        Ok(connection)
    }

    fn read_line(&mut self) -> Result<()> {
        self.line.clear();
        match self.reader.read_until(b'\n', &mut self.line)? {
            0 => Err("NATS has closed the connection".into()),
            _ => Ok(()),
        }
    }

    fn publish(&mut self, subject: &str, payload: &[u8], count: usize) -> Result<()> {
        for _ in 0..count {
            write!(self.writer, "PUB {subject} {}\r\n", payload.len())?;
            self.writer.write_all(payload)?;
            self.writer.write_all(b"\r\n")?;
        }
        Ok(self.writer.flush()?)
    }

    /// Returns the payload of the next message, which must have this length.
    fn next(&mut self, bytes: usize) -> Result<&[u8]> {
        self.read_line()?;
        while !self.line.starts_with(b"MSG ") {
            if self.line.starts_with(b"PING") {
                self.writer.write_all(b"PONG\r\n")?;
                self.writer.flush()?;
            }
            self.read_line()?;
        }
        self.payload.resize(bytes + 2, 0);
        self.reader.read_exact(&mut self.payload)?;
        Ok(self
            .payload
            .strip_suffix(b"\r\n")
            .ok_or("the message has another length")?)
    }
}

pub fn publish() -> Result<f64> {
    let port = free_port()?;
    let mut command = Command::new("nats-server");
    command
        .args(["--addr", "127.0.0.1", "--port", &port])
        .stderr(Stdio::null());
    let _server = NatsServer(command.spawn()?);
    let address = format!("127.0.0.1:{port}");
    let try_open = |_| {
        std::thread::sleep(Duration::from_millis(50));
        Connection::open(&address, "confirmations", 1).ok()
    };
    let mut connection = (0..100).find_map(try_open).ok_or("NATS has not started")?;
    let start = |number: usize| {
        Server::start_self(&["topics-process", "nats", &number.to_string(), &address])
    };
    let _processes = (0..SUBSCRIBERS.len())
        .map(start)
        .collect::<Result<Vec<_>>>()?;
    let event = payload(EVENT_BYTES);
    let mut pacing = Pacing::default();
    loop {
        while pacing.take_round() {
            connection.publish("data", &event, EVENTS_PER_ROUND)?;
        }
        if let Some(rate) = pacing.confirm(connection.next(1)?[0].into()) {
            return Ok(rate);
        }
    }
}

pub fn subscribe(process: u8, address: &str) -> Result<()> {
    let subscribers = SUBSCRIBERS[usize::from(process)];
    let mut connection = Connection::open(address, "data", subscribers)?;
    println!("ready");
    loop {
        for _ in 0..subscribers * EVENTS_PER_ROUND {
            connection.next(EVENT_BYTES as usize)?;
        }
        connection.publish("confirmations", &[process], 1)?;
    }
}
