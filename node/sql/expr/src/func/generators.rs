//! The generators of the extensions pgcrypto and uuid-ossp.

use crdb_value::{Datum, Result, SqlError, SqlState, SqlType as S};
use md5::{Digest, Md5};
use sha1::Sha1;
use uuid::{Builder, Uuid, Variant, Version};

use super::builtin::t::{INT, TEXT};
use super::builtin::{Arg, Builtin, int_at, str_at};
use crate::EvalCtx;

/// The most bytes that pgcrypto returns at once.
const RANDOM_BYTES_MAX: usize = 1024;
/// The time from 1582-10-15 to 1970-01-01, in the 100 ns ticks of a UUID.
const GREGORIAN_OFFSET: u64 = 0x01b2_1dd2_1381_4000;
const UUID: Arg = Arg::T(S::Uuid);

fn value(uuid: Uuid) -> Result<Datum> {
    Ok(Datum::Uuid(uuid.into_bytes()))
}

fn random_bytes(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let count = usize::try_from(int_at(args, 0)).ok();
    let count = count.filter(|it| (1..=RANDOM_BYTES_MAX).contains(it));
    let count = count.ok_or_else(|| SqlError::new(SqlState("39000"), "Length not in range"))?;
    let mut bytes = vec![0; count];
    ctx.env.node.fill_secret(&mut bytes);
    Ok(Datum::Bytes(bytes.into()))
}

/// Returns a version 1 UUID. Its node is a random multicast address, as RFC 9562 allows.
fn time_based(ctx: &EvalCtx<'_>, _: &[Datum]) -> Result<Datum> {
    let ticks = ctx.env.node.clock.wall_nanos() / 100 + GREGORIAN_OFFSET;
    let [high, low, mut node @ ..] = ctx.env.node.random_u64().to_be_bytes();
    node[0] |= 1;
    value(
        Builder::from_gregorian_timestamp(ticks, u16::from_be_bytes([high, low]), &node)
            .into_uuid(),
    )
}

/// Returns the UUID for a name in a namespace.
fn name_based<Hash: Digest>(args: &[Datum], version: Version) -> Result<Datum> {
    let Some(Datum::Uuid(namespace)) = args.first() else { return Ok(Datum::Null) };
    let hash = Hash::new().chain_update(namespace).chain_update(str_at(args, 1)).finalize();
    let bytes = hash.first_chunk().copied().unwrap_or_default();
    value(
        Builder::from_bytes(bytes).with_variant(Variant::RFC4122).with_version(version).into_uuid(),
    )
}

pub(super) const TABLE: &[Builtin] = &[
    Builtin::new("gen_random_bytes", &[INT], S::Bytea, random_bytes).volatile(),
    Builtin::new("uuid_generate_v1", &[], S::Uuid, time_based).volatile(),
    Builtin::new("uuid_generate_v1mc", &[], S::Uuid, time_based).volatile(),
    Builtin::new("uuid_generate_v3", &[UUID, TEXT], S::Uuid, |_, a| {
        name_based::<Md5>(a, Version::Md5)
    }),
    Builtin::new("uuid_generate_v5", &[UUID, TEXT], S::Uuid, |_, a| {
        name_based::<Sha1>(a, Version::Sha1)
    }),
    Builtin::new("uuid_nil", &[], S::Uuid, |_, _| value(Uuid::nil())),
    Builtin::new("uuid_ns_dns", &[], S::Uuid, |_, _| value(Uuid::NAMESPACE_DNS)),
    Builtin::new("uuid_ns_oid", &[], S::Uuid, |_, _| value(Uuid::NAMESPACE_OID)),
    Builtin::new("uuid_ns_url", &[], S::Uuid, |_, _| value(Uuid::NAMESPACE_URL)),
    Builtin::new("uuid_ns_x500", &[], S::Uuid, |_, _| value(Uuid::NAMESPACE_X500)),
];
