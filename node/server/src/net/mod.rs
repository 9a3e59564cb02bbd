//! The socket layer: listeners, protocol detection, TLS, connection limits, the stream type and the
//! dialer.

pub(crate) mod accept;
pub(crate) mod bind;
pub(crate) mod caller;
mod cipher;
pub(crate) mod dialer;
pub(crate) mod evictable;
pub(crate) mod negotiate;
pub(crate) mod proxy_protocol;
pub(crate) mod reject;
pub(crate) mod slots;
pub(crate) mod stream;
mod trust;
