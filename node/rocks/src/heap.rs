//! The allocation counters of jemalloc, which RocksDB links as the allocator of the whole process.

use tikv_jemalloc_ctl::thread::{ThreadLocal, allocatedp, deallocatedp};

thread_local! {
    static COUNTERS: Option<(ThreadLocal<u64>, ThreadLocal<u64>)> = {
        let counters = allocatedp::read().and_then(|it| Ok((it, deallocatedp::read()?)));
        counters.inspect_err(|error| tracing::error!(%error, "jemalloc has no counters")).ok()
    };
}

/// Returns the bytes that the calling thread has allocated, less those that it has freed.
#[must_use]
pub fn thread_heap_bytes() -> i64 {
    let net = COUNTERS.with(|it| it.map(|(added, freed)| added.get().wrapping_sub(freed.get())));
    net.unwrap_or(0).cast_signed()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_counters_follow_the_allocations_of_rust() {
        let before = thread_heap_bytes();
        let buffer = std::hint::black_box(vec![1_u8; 1 << 20]);
        assert_eq!(thread_heap_bytes() - before, 1 << 20);
        drop(buffer);
        assert_eq!(thread_heap_bytes(), before);
    }
}
