//! A state machine: a door with a code lock. Each state holds its own timeouts, and a message is postponed until the door
//! is in the right state for it.

use std::time::Duration;

use starlings::prelude::*;
use starlings::{Timeout, until};

/// The time limit for each wait in this example.
const SOON: Duration = Duration::from_secs(10);

const CODE: [u8; 4] = [1, 9, 7, 3];
const STAYS_OPEN: Duration = Duration::from_millis(200);
const FORGETS_AFTER: Duration = Duration::from_millis(100);

/// Each state owns its data and its timeout, so leaving the state cancels the timeout.
#[derive(Debug)]
enum State {
    Locked { typed: Vec<u8>, forgets: Option<Timeout> },
    Open { _closes: Timeout },
}

impl State {
    fn locked() -> Self {
        Self::Locked { typed: Vec::new(), forgets: None }
    }
}

#[derive(Debug)]
struct Close;

#[derive(Debug)]
struct Forget;

struct Door {
    state: State,
    inside: Vec<String>,
}

#[actor]
impl Door {
    fn init() -> Self {
        Self { state: State::locked(), inside: Vec::new() }
    }

    fn is_open(&self) -> bool {
        matches!(self.state, State::Open { .. })
    }

    /// Enters one digit. The right four digits open the door; a wrong digit or a pause resets the input.
    #[call]
    fn press(&mut self, digit: u8, cx: &mut Cx<Self>) -> bool {
        if let State::Locked { typed, forgets } = &mut self.state {
            typed.push(digit);
            *forgets = Some(cx.timeout(FORGETS_AFTER, Forget));
            if *typed == CODE {
                self.state = State::Open { _closes: cx.timeout(STAYS_OPEN, Close) };
            } else if !CODE.starts_with(typed) {
                self.state = State::locked();
            }
        }
        self.is_open()
    }

    /// This call is postponed until the door is open.
    #[call(when = is_open)]
    fn enter(&mut self, who: String) -> usize {
        self.inside.push(who);
        self.inside.len()
    }

    #[call]
    fn state(&self) -> String {
        match &self.state {
            State::Locked { typed, forgets } => {
                format!("locked, {} typed, forgets: {}", typed.len(), forgets.is_some())
            }
            State::Open { .. } => "open".to_owned(),
        }
    }

    #[info]
    fn close(&mut self, _: Close) {
        self.state = State::locked();
    }

    #[info]
    fn forget(&mut self, _: Forget) {
        self.state = State::locked();
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let node = Node::builder("a@localhost").start().await?;
    let door = node.spawn::<Door>(()).await?;

    // This call stays pending while the door is locked.
    let waiting = door.enter("mia".to_owned()).send();
    assert!(!door.press(5).await?, "a wrong digit must not open the door");
    println!("door: {}", door.state().await?);

    // An incomplete code is forgotten after a pause.
    door.press(1).await?;
    println!("door: {}", door.state().await?);
    until(SOON, async || door.state().await.is_ok_and(|s| s.contains("0 typed"))).await?;

    for digit in CODE {
        door.press(digit).await?;
    }
    println!("door: {}, and number {} is inside", door.state().await?, waiting.await?);
    until(SOON, async || door.state().await.is_ok_and(|s| s != "open")).await?;
    println!("door: {}", door.state().await?);
    node.shutdown().await;
    Ok(())
}
