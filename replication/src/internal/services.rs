//! For the services that need more than a plain [`Driver`](crate::Driver).

pub use crate::ahead::AheadLog;
pub use crate::arrival::while_arriving;
pub use crate::chore::{step_child, task_child};
pub use crate::server::{ask_within, close_service, detached_child, open_service};
