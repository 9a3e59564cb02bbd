//! The socket layer: listeners, protocol detection, connection limits, the stream type and the
//! dialer.

pub(crate) mod accept;
pub(crate) mod bind;
pub(crate) mod dialer;
pub(crate) mod evictable;
mod proxy_protocol;
pub(crate) mod reject;
pub(crate) mod slots;
pub(crate) mod stream;
