//! The limits of a connection.
//!
//! Limits that clients see as errors are part of the product's behaviour. Their minimum equals the
//! production value, so tests that draw random limits do not change them.

use std::time::Duration;

crdb_settings::limits! {
    /// The limits of a connection.
    pub struct Config {
        /// The timeout for a client's startup packets, after which it gets 08006.
        pub startup_timeout: Duration = Duration::from_secs(5), min Duration::from_secs(5);
        /// The maximum size of a startup packet or SASL message. A larger one ends the connection
        /// with 08P01.
        pub startup_bytes_max: usize = 10_000, min 10_000;
        /// The maximum size of any later message, such as a statement or its parameters. A larger
        /// one fails with 54000.
        pub message_bytes_max: usize = 64 << 20, min 64 << 20;
        /// The maximum size of an oversized message that is read and discarded. A larger length is
        /// probably garbage, and ends the session.
        pub skipped_bytes_max: usize = 0x3fff_ffff, min 0x3fff_ffff;
        /// The maximum number of open portals in a session. One more fails with 54000.
        pub portals_max: usize = 1000, min 1000;
        /// The timeout for sending the last response on a connection that is closing.
        pub close_timeout: Duration = Duration::from_secs(2), min Duration::from_secs(1);
        /// The maximum number of reads that discard a client's input before the socket is closed.
        pub linger_reads: usize = 4096, min 256;
        /// The size at which the output buffer is flushed.
        pub output_bytes: usize = 64 << 10, min 1;
        /// The maximum capacity that the output buffer keeps after a flush.
        pub output_keep_bytes: usize = 1 << 20, min 0;
        /// The bytes of later messages that are read while a statement runs. A client that
        /// pipelines more gets backpressure, and its disconnection does not interrupt the
        /// statement.
        pub read_ahead_bytes: usize = 256 << 10, min 1 << 10;
        /// The step by which the input buffer grows at least, in bytes.
        pub read_bytes: usize = 8 << 10, min 16;
    }
}
