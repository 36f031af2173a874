use starlings_runtime::actor;

#[actor(name = "chat.member", crate = starlings_runtime)]
trait Member {}

#[actor(name = "chat.member", crate = starlings_runtime)]
trait Guest {}

struct Bot;

#[actor(implements(Member, Guest), crate = starlings_runtime)]
impl Bot {
    fn init() -> Self {
        Self
    }
}

#[actor(crate = starlings_runtime)]
impl Member for Bot {}

#[actor(crate = starlings_runtime)]
impl Guest for Bot {}

fn main() {}
