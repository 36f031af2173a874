use starlings_runtime::actor;

#[actor(name = "chat.member")]
trait Member {}

#[actor(name = "chat.member")]
trait Guest {}

struct Bot;

#[actor(implements(Member, Guest))]
impl Bot {
    fn init() -> Self {
        Self
    }
}

#[actor]
impl Member for Bot {}

#[actor]
impl Guest for Bot {}

fn main() {}
