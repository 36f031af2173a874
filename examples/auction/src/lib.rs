//! A live auction house. [`house::House`] starts it on a node, and [`web::routes`] serves it over HTTP.

pub mod accounts;
pub mod auction;
pub mod error;
pub mod feed;
pub mod house;
pub mod local;
pub mod lot;
pub mod mail;
pub mod pairing;
pub mod web;
