//! The hashes of the extension pgcrypto: digests, HMACs, and passwords in the forms of crypt(3).

use base64::alphabet::BCRYPT;
use base64::engine::general_purpose::NO_PAD;
use base64::engine::{Engine as _, GeneralPurpose};
use crdb_value::{Datum, Result, SqlError, SqlState, SqlType as S};
use hmac::digest::block_api::BlockSizeUser;
use hmac::{KeyInit as _, Mac as _, SimpleHmac};
use md5::{Digest, Md5};
use sha1::Sha1;
use sha2::{Sha224, Sha256, Sha384, Sha512};

use super::builtin::t::{BYTES, INT4, TEXT};
use super::builtin::{Builtin, bytes, bytes_at, int_at, invalid, str_at, text};
use crate::EvalCtx;

/// The base64 of bcrypt, whose salts may have any last character.
const BCRYPT_BASE64: GeneralPurpose =
    GeneralPurpose::new(&BCRYPT, NO_PAD.with_decode_allow_trailing_bits(true));
/// The digits of MD5-crypt.
const DIGITS: &[u8; 64] = b"./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
/// The bytes of a password that bcrypt reads, including the zero at its end.
const BCRYPT_PASSWORD_BYTES: usize = 72;
/// The longest password for MD5-crypt, which hashes it a thousand times and cannot yield.
const MD5_PASSWORD_BYTES: usize = 4096;

fn data_at(args: &[Datum], at: usize) -> &[u8] {
    args.get(at).and_then(Datum::as_str).map_or_else(|| bytes_at(args, at), str::as_bytes)
}

fn hashed<Hash: Digest + BlockSizeUser>(data: &[u8], key: Option<&[u8]>) -> Result<Datum> {
    let Some(key) = key else { return bytes(Hash::digest(data).as_slice()) };
    let mac = SimpleHmac::<Hash>::new_from_slice(key).map_err(|_| invalid("invalid key length"))?;
    bytes(mac.chain_update(data).finalize().into_bytes().as_slice())
}

/// Implements `digest(data, algorithm)` and `hmac(data, key, algorithm)`.
fn digest(_: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let (data, key) = (data_at(args, 0), (args.len() > 2).then(|| data_at(args, 1)));
    let name = args.last().and_then(Datum::as_str).unwrap_or_default();
    match name.to_ascii_lowercase().as_str() {
        "md5" => hashed::<Md5>(data, key),
        "sha1" => hashed::<Sha1>(data, key),
        "sha224" => hashed::<Sha224>(data, key),
        "sha256" => hashed::<Sha256>(data, key),
        "sha384" => hashed::<Sha384>(data, key),
        "sha512" => hashed::<Sha512>(data, key),
        other if ["sha", "ripemd", "blake", "sm3"].iter().any(|it| other.starts_with(it)) => {
            Err(SqlError::unsupported(format!("hash algorithm \"{name}\"")))
        }
        _ => Err(invalid(format!("Cannot use \"{name}\": No such hash algorithm"))),
    }
}

fn des_error() -> SqlError {
    SqlError::unsupported("a password hash with DES").with_hint("Use a salt from gen_salt('bf').")
}

fn digit(value: u32) -> char {
    DIGITS.get(value as usize % DIGITS.len()).copied().map_or('.', char::from)
}

fn gen_salt(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let mut salt = [0; 16];
    ctx.env.node.fill_secret(&mut salt);
    match (str_at(args, 0).to_ascii_lowercase().as_str(), int_at(args, 1)) {
        ("bf", cost @ (0 | 4..=31)) => text(format!(
            "$2a${:02}${}",
            if cost == 0 { 6 } else { cost },
            BCRYPT_BASE64.encode(salt)
        )),
        ("bf", _) => Err(invalid("gen_salt: Incorrect number of rounds")),
        ("md5", _) => text(format!(
            "$1${}",
            String::from_iter(salt.iter().take(8).map(|it| digit((*it).into())))
        )),
        ("des" | "xdes", _) => Err(des_error()),
        _ => Err(invalid("gen_salt: Unknown salt algorithm")),
    }
}

/// Hashes with bcrypt. `setting` follows `$2a$`, and has the cost and the salt.
fn bcrypt(ctx: &EvalCtx<'_>, password: &[u8], setting: &str) -> Result<Datum> {
    let parsed =
        setting.split_once('$').filter(|(cost, _)| cost.len() == 2).and_then(|(cost, salt)| {
            let salt = <[u8; 16]>::try_from(BCRYPT_BASE64.decode(salt.get(..22)?).ok()?).ok()?;
            Some((cost.parse::<u32>().ok().filter(|it| (4..=31).contains(it))?, salt))
        });
    let ((cost, salt), max) =
        (parsed.ok_or_else(|| invalid("invalid salt"))?, ctx.env.node.limits.bcrypt_cost);
    if cost > max {
        let message = format!("the cost of a bcrypt hash is limited to {max}");
        return Err(SqlError::new(SqlState::PROGRAM_LIMIT, message));
    }
    let password = Vec::from_iter(password.iter().copied().chain([0]).take(BCRYPT_PASSWORD_BYTES));
    let [hash @ .., _] = bcrypt::bcrypt(cost, salt, &password);
    text(format!("$2a${cost:02}${}{}", BCRYPT_BASE64.encode(salt), BCRYPT_BASE64.encode(hash)))
}

/// Hashes with MD5-crypt, for which no crate is maintained. `setting` follows `$1$`.
fn md5_crypt(password: &[u8], setting: &str) -> Result<Datum> {
    if password.len() > MD5_PASSWORD_BYTES {
        let message = format!("a password for MD5 is limited to {MD5_PASSWORD_BYTES} bytes");
        return Err(SqlError::new(SqlState::PROGRAM_LIMIT, message));
    }
    let salt = setting.split('$').next().unwrap_or_default();
    let salt = salt.get(..salt.floor_char_boundary(8)).unwrap_or_default();
    let md5 = |parts: &[&[u8]]| Md5::digest(parts.concat()).to_vec();
    let mixed =
        md5(&[password, salt.as_bytes(), password]).into_iter().cycle().take(password.len());
    let lengths =
        std::iter::successors(Some(password.len()), |it| Some(it / 2)).take_while(|it| *it > 0);
    let marks = lengths.map(|it| password.first().copied().filter(|_| it % 2 == 0).unwrap_or(0));
    let mut hash = md5(&[password, b"$1$", salt.as_bytes(), &Vec::from_iter(mixed.chain(marks))]);
    for round in 0..1000 {
        let (first, last) = if round % 2 == 1 { (password, &*hash) } else { (&*hash, password) };
        let salt = if round % 3 == 0 { "" } else { salt };
        hash = md5(&[first, salt.as_bytes(), if round % 7 == 0 { &[] } else { password }, last]);
    }
    let groups: [&[usize]; 6] =
        [&[0, 6, 12], &[1, 7, 13], &[2, 8, 14], &[3, 9, 15], &[4, 10, 5], &[11]];
    let digits = groups.into_iter().flat_map(|group| {
        let value = group
            .iter()
            .filter_map(|at| hash.get(*at))
            .fold(0, |all, it| all << 8 | u32::from(*it));
        (0..=group.len()).map(move |at| digit(value >> (6 * at)))
    });
    text(format!("$1${salt}${}", String::from_iter(digits)))
}

fn crypt(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let (password, salt) = (data_at(args, 0), str_at(args, 1));
    match (salt.strip_prefix("$2a$"), salt.strip_prefix("$1$")) {
        (Some(setting), _) => bcrypt(ctx, password, setting),
        (_, Some(setting)) => md5_crypt(password, setting),
        _ if salt.len() < 2 => Err(invalid("invalid salt")),
        _ => Err(des_error()),
    }
}

pub(super) const TABLE: &[Builtin] = &[
    Builtin::added("digest", &[TEXT, TEXT], S::Bytea, digest),
    Builtin::added("digest", &[BYTES, TEXT], S::Bytea, digest),
    Builtin::added("hmac", &[TEXT, TEXT, TEXT], S::Bytea, digest),
    Builtin::added("hmac", &[BYTES, BYTES, TEXT], S::Bytea, digest),
    Builtin::added("crypt", &[TEXT, TEXT], S::Text, crypt),
    Builtin::added("gen_salt", &[TEXT], S::Text, gen_salt).volatile(),
    Builtin::added("gen_salt", &[TEXT, INT4], S::Text, gen_salt).volatile(),
];
