//! Detects enum values that this binary does not know.
//!
//! The generated accessor of an enum field returns the first variant for any value that a newer
//! binary added, so an unknown replica type would be read as a voter. Code that receives a message
//! from a peer or from disk therefore checks it here first; after that, the accessors are safe.

use crate::kv;

/// The error for an enum value that this binary does not know.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{what} {value} is unknown to this binary; it was written by a newer version")]
pub struct UnknownValue {
    what: &'static str,
    value: i32,
}

fn check<T: TryFrom<i32>>(what: &'static str, value: i32) -> Result<(), UnknownValue> {
    T::try_from(value).map(drop).map_err(|_| UnknownValue { what, value })
}

/// A message whose enum fields can be checked for unknown values.
pub trait CheckKnown {
    /// Refuses the message if it holds a value that this binary does not know.
    fn check_known(&self) -> Result<(), UnknownValue>;
}

impl<T: CheckKnown> CheckKnown for Option<T> {
    fn check_known(&self) -> Result<(), UnknownValue> {
        self.as_ref().map_or(Ok(()), T::check_known)
    }
}

impl<T: CheckKnown> CheckKnown for [T] {
    fn check_known(&self) -> Result<(), UnknownValue> {
        self.iter().try_for_each(T::check_known)
    }
}

impl CheckKnown for kv::RangeDescriptor {
    fn check_known(&self) -> Result<(), UnknownValue> {
        let mut types = self.replicas.iter().map(|replica| replica.r#type);
        types.try_for_each(|value| check::<kv::ReplicaType>("replica type", value))
    }
}

impl CheckKnown for kv::TxnMeta {
    fn check_known(&self) -> Result<(), UnknownValue> {
        check::<kv::TxnPriority>("transaction priority", self.priority)?;
        check::<kv::Isolation>("isolation level", self.isolation)
    }
}

impl CheckKnown for kv::TxnRecord {
    fn check_known(&self) -> Result<(), UnknownValue> {
        check::<kv::TxnStatus>("transaction status", self.status)?;
        self.meta.check_known()
    }
}

impl CheckKnown for kv::Intent {
    fn check_known(&self) -> Result<(), UnknownValue> {
        self.txn.check_known()
    }
}

impl CheckKnown for kv::LockInfo {
    fn check_known(&self) -> Result<(), UnknownValue> {
        check_lock(self.strength)?;
        self.waiters.iter().try_for_each(|waiter| check_lock(waiter.strength))
    }
}

impl CheckKnown for kv::BatchHeader {
    fn check_known(&self) -> Result<(), UnknownValue> {
        check::<kv::WaitPolicy>("wait policy", self.wait_policy)?;
        check::<kv::Routing>("routing policy", self.routing)?;
        self.txn.check_known()
    }
}

impl CheckKnown for kv::Request {
    fn check_known(&self) -> Result<(), UnknownValue> {
        use kv::request::Kind;
        match &self.kind {
            None => Err(UnknownValue { what: "request kind", value: 0 }),
            Some(Kind::Get(get)) => check_lock(get.lock),
            Some(Kind::Scan(scan)) => check_lock(scan.lock),
            Some(Kind::EndTxn(end)) => check::<kv::EndTxnAction>("EndTxn action", end.action),
            Some(Kind::PushTxn(push)) => {
                push.pushee.check_known()?;
                push.pusher.check_known()
            }
            Some(Kind::ResolveIntent(resolve)) => {
                check::<kv::TxnStatus>("transaction status", resolve.status)
            }
            Some(_) => Ok(()),
        }
    }
}

impl CheckKnown for kv::BatchRequest {
    fn check_known(&self) -> Result<(), UnknownValue> {
        self.header.check_known()?;
        self.requests.check_known()
    }
}

impl CheckKnown for kv::Response {
    fn check_known(&self) -> Result<(), UnknownValue> {
        use kv::response::Kind;
        match &self.kind {
            None => Err(UnknownValue { what: "response kind", value: 0 }),
            Some(Kind::HeartbeatTxn(response)) => response.record.check_known(),
            Some(Kind::PushTxn(response)) => response.record.check_known(),
            Some(Kind::QueryTxn(response)) => response.record.check_known(),
            Some(Kind::RecoverTxn(response)) => response.record.check_known(),
            Some(Kind::Gc(response)) => response.abandoned.check_known(),
            Some(Kind::QueryLocks(response)) => response.locks.check_known(),
            Some(Kind::Fence(response)) => response.outdated.check_known(),
            Some(Kind::Split(response)) => response.right.check_known(),
            Some(Kind::RangeStatus(response)) => response.descriptor.check_known(),
            Some(_) => Ok(()),
        }
    }
}

impl CheckKnown for kv::BatchResponse {
    fn check_known(&self) -> Result<(), UnknownValue> {
        self.responses.check_known()
    }
}

fn check_lock(strength: i32) -> Result<(), UnknownValue> {
    check::<kv::LockStrength>("lock strength", strength)
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::*;

    #[test]
    fn an_unknown_replica_type_is_refused_instead_of_read_as_a_voter() {
        let newer = kv::ReplicaDescriptor { r#type: 9, ..kv::ReplicaDescriptor::default() };
        let range = kv::RangeDescriptor { replicas: vec![newer], ..kv::RangeDescriptor::default() };
        let read = kv::RangeDescriptor::decode(range.encode_to_vec().as_slice()).unwrap();
        assert_eq!(read.replicas[0].r#type(), kv::ReplicaType::Voter);
        let error = read.check_known().unwrap_err().to_string();
        assert_eq!(
            error,
            "replica type 9 is unknown to this binary; it was written by a newer version"
        );
    }

    #[test]
    fn every_enum_of_a_batch_is_checked() {
        use kv::request::Kind;
        let of = |header: kv::BatchHeader, kind: Option<Kind>| {
            let batch =
                kv::BatchRequest { header: Some(header), requests: vec![kv::Request { kind }] };
            batch.check_known().is_ok()
        };
        let plain = kv::BatchHeader::default;
        let get = || Some(Kind::Get(kv::GetRequest::default()));
        assert!(of(plain(), get()));
        assert!(!of(plain(), None));
        assert!(!of(kv::BatchHeader { wait_policy: 7, ..plain() }, get()));
        assert!(!of(kv::BatchHeader { routing: 7, ..plain() }, get()));
        for txn in [
            kv::TxnMeta { priority: 7, ..kv::TxnMeta::default() },
            kv::TxnMeta { isolation: 7, ..kv::TxnMeta::default() },
        ] {
            assert!(!of(kv::BatchHeader { txn: Some(txn), ..plain() }, get()));
        }
        for kind in [
            Kind::Get(kv::GetRequest { lock: 7, ..Default::default() }),
            Kind::Scan(kv::ScanRequest { lock: 7, ..Default::default() }),
            Kind::EndTxn(kv::EndTxnRequest { action: 7, ..Default::default() }),
            Kind::ResolveIntent(kv::ResolveIntentRequest { status: 7, ..Default::default() }),
        ] {
            assert!(!of(plain(), Some(kind)));
        }
    }
}
