//! One direction of a connection.

use std::collections::VecDeque;
use std::io;
use std::task::{Poll, Waker};

use rand::RngExt as _;
use tokio::io::ReadBuf;
use tokio::time::Instant;

use super::{Endpoint, Link, Links};

/// The unread bytes at which a writer waits, like the buffers of two sockets.
const BUFFER_BYTES: usize = 256 << 10;

#[derive(Debug)]
pub(super) struct Stream {
    pub(super) writer: Endpoint,
    pub(super) reader: Endpoint,
    /// What was written and not yet read. Segments are read in this order, whenever each of them arrives.
    segments: VecDeque<Segment>,
    unread_bytes: usize,
    /// When the reader can see that the writer has closed the stream.
    end_arrives: Option<Instant>,
    /// When the writer can see that the reader has closed the stream.
    refusal_arrives: Option<Instant>,
    is_reset: bool,
    reader_waker: Option<Waker>,
    writer_waker: Option<Waker>,
}

#[derive(Debug)]
struct Segment {
    arrives: Instant,
    bytes: Vec<u8>,
    read: usize,
}

/// The outcome of an attempt to read.
pub(super) enum Read {
    Done(io::Result<()>),
    /// The next bytes arrive at this time.
    NotBefore(Instant),
    Pending,
}

impl Stream {
    pub(super) const fn new(writer: Endpoint, reader: Endpoint) -> Self {
        Self {
            writer,
            reader,
            segments: VecDeque::new(),
            unread_bytes: 0,
            end_arrives: None,
            refusal_arrives: None,
            is_reset: false,
            reader_waker: None,
            writer_waker: None,
        }
    }

    pub(super) const fn link(&self) -> Link {
        Link { from: self.writer.machine, to: self.reader.machine }
    }

    pub(super) fn write(
        &mut self,
        links: &mut Links,
        bytes: &[u8],
        waker: &Waker,
    ) -> Poll<io::Result<usize>> {
        let hears_reader =
            links.is_open(self.link().reversed()) && links.is_on(self.reader.machine);
        let is_refused =
            hears_reader && self.refusal_arrives.is_some_and(|at| at <= Instant::now());
        if self.is_reset || is_refused || self.end_arrives.is_some() {
            return Poll::Ready(Err(io::ErrorKind::ConnectionReset.into()));
        }
        let room = BUFFER_BYTES - self.unread_bytes;
        if room == 0 {
            self.writer_waker = Some(waker.clone());
            return Poll::Pending;
        }
        let bytes = bytes.get(..room).unwrap_or(bytes);
        if let Some(machine) = links.machines.get_mut(self.writer.machine) {
            machine.sent.writes += 1;
            machine.sent.bytes += bytes.len() as u64;
        }
        if !bytes.is_empty() {
            let arrives = links.arrival(self.link());
            self.segments.push_back(Segment { arrives, bytes: bytes.to_vec(), read: 0 });
            self.unread_bytes += bytes.len();
            // A reader that waits for an earlier segment has a timer.
            if self.segments.len() == 1 {
                wake(&mut self.reader_waker);
            }
        }
        Poll::Ready(Ok(bytes.len()))
    }

    pub(super) fn read(&mut self, links: &Links, out: &mut ReadBuf<'_>, waker: &Waker) -> Read {
        if self.is_reset {
            return Read::Done(Err(io::ErrorKind::ConnectionReset.into()));
        }
        let end = self.end_arrives.filter(|_| links.is_on(self.writer.machine));
        let next = self.segments.front().map(|segment| segment.arrives).or(end);
        let now = Instant::now();
        match next.filter(|_| links.is_open(self.link())) {
            Some(arrives) if arrives <= now => {
                self.copy_arrived(now, out);
                Read::Done(Ok(()))
            }
            later => {
                self.reader_waker = Some(waker.clone());
                later.map_or(Read::Pending, Read::NotBefore)
            }
        }
    }

    fn copy_arrived(&mut self, now: Instant, out: &mut ReadBuf<'_>) {
        while out.remaining() > 0
            && let Some(segment) = self.segments.front_mut().filter(|next| next.arrives <= now)
        {
            let unread = segment.bytes.get(segment.read..).unwrap_or_default();
            let copied = unread.get(..out.remaining()).unwrap_or(unread);
            out.put_slice(copied);
            segment.read += copied.len();
            self.unread_bytes -= copied.len();
            if segment.read == segment.bytes.len() {
                self.segments.pop_front();
            }
        }
        wake(&mut self.writer_waker);
    }

    /// The reader gets the bytes that were written, and then the end of the stream.
    pub(super) fn close_writer(&mut self, links: &mut Links) {
        if self.end_arrives.is_none() {
            self.end_arrives = Some(links.arrival(self.link()));
            wake(&mut self.reader_waker);
        }
    }

    /// Writes fail once the writer has heard of this.
    pub(super) fn close_reader(&mut self, links: &mut Links) {
        if self.refusal_arrives.is_none() {
            self.refusal_arrives = Some(links.arrival(self.link().reversed()));
            self.truncate(0);
        }
    }

    /// The writer's machine loses power, and with it a random part of the bytes that have not arrived yet.
    pub(super) fn lose_tail(&mut self, links: &mut Links) {
        let now = Instant::now();
        let is_open = links.is_open(self.link());
        let arrived =
            self.segments.iter().take_while(|segment| is_open && segment.arrives <= now).count();
        let sent = if is_open { self.segments.len() } else { 0 };
        self.truncate(links.random.random_range(arrived..=sent));
    }

    pub(super) fn reset(&mut self) {
        self.is_reset = true;
        self.truncate(0);
    }

    fn truncate(&mut self, segments: usize) {
        self.segments.truncate(segments);
        self.unread_bytes =
            self.segments.iter().map(|segment| segment.bytes.len() - segment.read).sum();
        self.wake();
    }

    /// Whether both ends have closed the stream.
    pub(super) const fn is_closed(&self) -> bool {
        self.end_arrives.is_some() && self.refusal_arrives.is_some()
    }

    pub(super) fn wake(&mut self) {
        wake(&mut self.reader_waker);
        wake(&mut self.writer_waker);
    }
}

fn wake(waker: &mut Option<Waker>) {
    if let Some(waker) = waker.take() {
        waker.wake();
    }
}
