//! kameo with unbounded mailboxes. Its default of 64 messages is too small for the teller of `banking`.

use kameo::actor::{Actor, ActorRef as To, Spawn};
use kameo::error::Infallible;
use kameo::message::{Context, Message};
use tokio::spawn as spawn_task;

/// Implements `Actor` as `#[derive(Actor)]` does.
macro_rules! actors {
    ($($name:ty),*) => {
        $(impl Actor for $name {
            type Args = Self;
            type Error = Infallible;
            async fn on_start(state: Self, _: To<Self>) -> Result<Self, Infallible> {
                Ok(state)
            }
        })*
    };
}

/// Implements `Message`.
macro_rules! handler {
    ($A:ty, $M:ty => $R:ty, |$it:pat_param, $message:pat_param, $cx:pat_param| $body:expr) => {
        impl Message<$M> for $A {
            type Reply = $R;
            async fn handle(&mut self, $message: $M, $cx: &mut Context<Self, $R>) -> $R {
                let $it = self;
                $body
            }
        }
    };
}

macro_rules! call {
    ($to:expr, $message:expr) => {
        $to.ask($message)
    };
}

/// Makes a call from a handler, and then runs `$then`.
macro_rules! call_then {
    ($it:ident, $cx:ident, $to:expr, $message:expr, $then:expr) => {
        $to.ask($message).await.unwrap();
        $then
    };
}

#[path = "../handlers.rs"]
mod handlers;

/// Ignores `place`, because tokio chooses the thread.
fn spawn<A: Actor<Args = A>>(_place: i64, actor: A) -> To<A> {
    A::spawn_with_mailbox(actor, kameo::mailbox::unbounded())
}

fn tell<A: Message<M>, M: Send + 'static>(to: &To<A>, message: M) {
    assert!(to.tell(message).try_send().is_ok());
}

fn address<A: Actor>(cx: &Context<A, ()>) -> To<A> {
    cx.actor_ref().clone()
}

fn main() {
    savina::on_workers(savina::measure(handlers::start));
}
