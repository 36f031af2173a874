//! Compatibility between builds: messages of earlier builds are understood, and additions of later builds do no harm.

mod growth;
mod recorded;
