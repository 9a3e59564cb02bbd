//! Sockets: who may listen where, which protocol a connection speaks, and how many may stay.

pub(crate) mod accept;
pub(crate) mod bind;
pub(crate) mod dialer;
pub(crate) mod evictable;
mod proxy_protocol;
pub(crate) mod reject;
pub(crate) mod slots;
pub(crate) mod stream;
