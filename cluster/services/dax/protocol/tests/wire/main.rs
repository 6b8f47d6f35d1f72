//! Messages of the official clients, mostly Python's, the requests that they become, and replies that the clients have
//! accepted.

mod batches;
mod cluster;
mod items;
mod messages;
mod pages;
mod region;
mod replies;
mod requests;
