//! actix, on one thread, or with its actors spread over two if `ARBITERS=2`. `do_send` ignores the
//! mailbox's capacity.

use std::sync::OnceLock;

use actix::prelude::{Addr as To, *};
use actix::spawn as spawn_task;

static SECOND: OnceLock<ArbiterHandle> = OnceLock::new();

macro_rules! actors {
    ($($name:ty),*) => { $(impl Actor for $name { type Context = Context<Self>; })* };
}

/// Implements `Message` and `Handler`.
macro_rules! handler {
    ($A:ty, $M:ty => $R:ty, |$it:pat_param, $message:pat_param, $cx:pat_param| $body:expr) => {
        impl Message for $M {
            type Result = $R;
        }
        impl Handler<$M> for $A {
            type Result = $R;
            fn handle(&mut self, $message: $M, $cx: &mut Context<Self>) -> $R {
                let $it = self;
                $body
            }
        }
    };
}

macro_rules! call {
    ($to:expr, $message:expr) => {
        $to.send($message)
    };
}

/// Makes a call from a handler, and runs `$then` before the actor takes its next message.
macro_rules! call_then {
    ($it:ident, $cx:ident, $to:expr, $message:expr, $then:expr) => {
        $cx.wait($to.send($message).into_actor($it).map(|answer, $it, _| {
            answer.unwrap();
            $then;
        }))
    };
}

#[path = "../handlers.rs"]
mod handlers;

/// Starts the actor on the second arbiter if there is one and `place` is odd, or else on the caller's.
fn spawn<A: Actor<Context = Context<A>> + Send>(place: i64, actor: A) -> To<A> {
    match SECOND.get().filter(|_| place % 2 == 1) {
        Some(arbiter) => A::start_in_arbiter(arbiter, |_| actor),
        None => actor.start(),
    }
}

fn tell<A: Actor<Context = Context<A>> + Handler<M>, M: Message<Result = ()> + Send + 'static>(
    to: &To<A>,
    message: M,
) {
    to.do_send(message);
}

fn address<A: Actor<Context = Context<A>>>(cx: &Context<A>) -> To<A> {
    cx.address()
}

fn main() {
    System::new().block_on(async {
        if std::env::var("ARBITERS").is_ok_and(|count| count == "2") {
            SECOND.set(Arbiter::new().handle()).unwrap();
        }
        actix::spawn(savina::measure(handlers::start)).await.unwrap();
    });
}
