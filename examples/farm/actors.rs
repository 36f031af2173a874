//! What the coordinator and the hosts share: the film, its frames, and the interface of the engine.

use std::collections::HashMap;
use std::sync::Arc;

use starlings::prelude::*;

pub(crate) const COOKIE: &str = "example cookie";

/// Only the hosts implement this.
pub(crate) trait Engine: Send + Sync {
    fn render(&self, frame: u32) -> std::io::Result<String>;
}

/// Runs on the coordinator. It owns one child for each frame, and exits when all of them have finished.
pub(crate) struct Film {
    unfinished: u32,
    failed: u32,
    pictures: HashMap<String, String>,
}

#[actor(name = "farm.film")]
impl Film {
    async fn init(frames: u32, cx: &mut Cx<Self>) -> Result<Self> {
        // A frame that finds no host with room is pending, so this loop does not wait for the farm.
        for number in 0..frames {
            let options = |frame: ChildSpec| frame.id(number.to_string()).attempts(3);
            cx.child_on::<Frame>(Placement::Spread, (number, cx.pid()), options).await?;
        }
        Ok(Self { unfinished: frames, failed: 0, pictures: HashMap::new() })
    }

    #[cast]
    fn deliver(&mut self, number: u32, picture: String) {
        self.pictures.insert(number.to_string(), picture);
    }

    #[info]
    fn frame_exited(&mut self, frame: ChildExited, cx: &mut Cx<Self>) {
        if !frame.is_final {
            return println!("frame {} is rendered again: {}", frame.id, frame.reason);
        }

        if let Some(picture) = self.pictures.remove(&frame.id) {
            println!("{picture}");
        } else {
            println!("frame {} has failed: {}", frame.id, frame.reason);
            self.failed += 1;
        }

        self.unfinished -= 1;
        if self.unfinished == 0 {
            let is_complete = self.failed == 0;
            cx.stop(if is_complete {
                ExitReason::Normal
            } else {
                ExitReason::error("frames are missing")
            });
        }
    }
}

/// Runs on a host. It renders one frame, and exits.
pub(crate) struct Frame {
    number: u32,
    film: Pid<Film>,
    engine: Arc<dyn Engine>,
}

#[derive(Debug)]
struct Render;

#[actor(name = "farm.frame", thread = true)]
impl Frame {
    fn init(
        number: u32,
        film: Pid<Film>,
        #[local] engine: Arc<dyn Engine>,
        cx: &mut Cx<Self>,
    ) -> Self {
        cx.continue_with(Render);
        Self { number, film, engine }
    }

    /// An error ends this attempt.
    #[info]
    fn render(&self, _: Render, cx: &mut Cx<Self>) -> anyhow::Result<()> {
        self.film.deliver(self.number, self.engine.render(self.number)?)?;
        cx.stop(ExitReason::Normal);
        Ok(())
    }
}
