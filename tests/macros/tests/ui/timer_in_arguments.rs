use starlings_runtime::{TimerRef, actor};

struct Clock(Option<TimerRef>);

#[actor(name = "clock", crate = starlings_runtime)]
impl Clock {
    fn init(timer: Option<TimerRef>) -> Self {
        Self(timer)
    }

    #[cast]
    fn keep(&mut self, timer: TimerRef) {
        self.0 = Some(timer);
    }

    #[call]
    fn kept(&self) -> Option<TimerRef> {
        self.0
    }
}

fn main() {}
