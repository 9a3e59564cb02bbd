//! Network addresses: the values of `inet` and `cidr`.

use std::cmp::Ordering;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use crate::error::{Result, SqlError, SqlState};
use crate::types::SqlType;

/// An IPv4 or IPv6 address with the length of its network prefix.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Inet {
    address: IpAddr,
    prefix: u8,
}

impl Inet {
    /// Creates a value from the 4 or 16 bytes of its address, unless the prefix is longer.
    pub fn from_octets(octets: &[u8], prefix: u8) -> Option<Self> {
        let address = match <[u8; 4]>::try_from(octets) {
            Ok(four) => IpAddr::from(four),
            Err(_) => IpAddr::from(<[u8; 16]>::try_from(octets).ok()?),
        };
        Self { address, prefix: 0 }.with_prefix(prefix)
    }

    /// Returns the 4 or 16 bytes of the address.
    pub fn octets(self) -> Vec<u8> {
        match self.address {
            IpAddr::V4(address) => address.octets().into(),
            IpAddr::V6(address) => address.octets().into(),
        }
    }

    /// Returns the length of the network prefix in bits.
    pub fn prefix(self) -> u8 {
        self.prefix
    }

    /// Returns the length of the address in bits.
    pub fn width(self) -> u8 {
        if self.address.is_ipv4() { 32 } else { 128 }
    }

    /// Returns the address as a number.
    pub fn bits(self) -> u128 {
        match self.address {
            IpAddr::V4(address) => address.to_bits().into(),
            IpAddr::V6(address) => address.to_bits(),
        }
    }

    /// Returns the bits that follow the prefix, all set.
    pub fn host_mask(self) -> u128 {
        u128::MAX.checked_shr(u32::from(128 - self.width() + self.prefix)).unwrap_or(0)
    }

    /// Returns the value with another address, of which IPv4 takes the last 32 bits.
    #[must_use]
    pub fn with_bits(self, bits: u128) -> Self {
        let [.., a, b, c, d] = bits.to_be_bytes();
        let address = match self.address {
            IpAddr::V4(_) => IpAddr::from([a, b, c, d]),
            IpAddr::V6(_) => Ipv6Addr::from_bits(bits).into(),
        };
        Self { address, ..self }
    }

    /// Returns the value with another prefix, unless that is longer than the address.
    pub fn with_prefix(self, prefix: u8) -> Option<Self> {
        (prefix <= self.width()).then_some(Self { prefix, ..self })
    }

    /// Returns the address alone: with a prefix of its whole length.
    #[must_use]
    pub fn host(self) -> Self {
        Self { prefix: self.width(), ..self }
    }

    /// Returns the value with zeros after its prefix.
    #[must_use]
    pub fn network(self) -> Self {
        self.with_bits(self.bits() & !self.host_mask())
    }

    /// Returns the text form of a type. That of `inet` leaves out a prefix of the whole address.
    pub fn text(self, ty: SqlType) -> String {
        let address = match self.address {
            // PostgreSQL also writes the deprecated IPv4-compatible addresses with dots.
            IpAddr::V6(address) if let Ok(tail @ 0x1_0000..) = u32::try_from(address.to_bits()) => {
                format!("::{}", Ipv4Addr::from_bits(tail))
            }
            address => address.to_string(),
        };
        match ty == SqlType::Inet && self.prefix == self.width() {
            true => address,
            false => format!("{address}/{}", self.prefix),
        }
    }

    /// Parses a value of type `inet` or `cidr`.
    pub(super) fn parse(text: &str, ty: SqlType) -> Result<Self> {
        let parsed = Self::parse_any(text, ty).ok_or_else(|| {
            let message = format!("invalid input syntax for type {ty}: \"{text}\"");
            SqlError::new(SqlState::INVALID_TEXT, message)
        })?;
        if ty == SqlType::Cidr && parsed != parsed.network() {
            return Err(SqlError::new(
                SqlState::INVALID_TEXT,
                format!("invalid cidr value: \"{text}\""),
            )
            .with_detail("Value has bits set to right of mask."));
        }
        Ok(parsed)
    }

    fn parse_any(text: &str, ty: SqlType) -> Option<Self> {
        let number = |it: &str| it.parse::<u8>().ok().filter(|_| !it.starts_with('+'));
        let (address, prefix) = match text.split_once('/') {
            Some((address, prefix)) => (address, Some(number(prefix)?)),
            None => (text, None),
        };
        if address.contains(':') {
            let octets = address.parse::<Ipv6Addr>().ok()?.octets();
            return Self::from_octets(&octets, prefix.unwrap_or(128));
        }
        let mut octets = address.split('.').take(5).map(number).collect::<Option<Vec<u8>>>()?;
        let written = u8::try_from(octets.len() * 8).ok().filter(|it| *it <= 32)?;
        let prefix = match (ty, prefix) {
            (SqlType::Cidr, Some(prefix)) => prefix,
            // Without a prefix, a network has that of its class, or more if more is written.
            (SqlType::Cidr, None) => match octets.first()? {
                224 if written == 8 => 4,
                240.. => 32,
                224.. | ..128 => written,
                192.. => written.max(24),
                128.. => written.max(16),
            },
            (_, prefix) => Some(prefix.unwrap_or(32)).filter(|it| it / 8 <= written / 8)?,
        };
        octets.resize(4, 0);
        Self::from_octets(&octets, prefix)
    }
}

impl PartialOrd for Inet {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// IPv4 comes first, and a network directly before its subnets and hosts.
impl Ord for Inet {
    fn cmp(&self, other: &Self) -> Ordering {
        let key = |it: &Self| (it.width(), it.network().bits(), it.prefix, it.bits());
        key(self).cmp(&key(other))
    }
}
