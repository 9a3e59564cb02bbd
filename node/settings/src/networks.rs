//! A list of IP networks as the value of a setting.

use std::net::IpAddr;

use ipnet::IpNet;

use crate::value::ParseError;

/// Networks in CIDR notation and single addresses, separated by commas.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Networks {
    /// The entries as written, without whitespace.
    pub(crate) text: String,
    networks: Vec<IpNet>,
}

impl Networks {
    pub(crate) fn parse(text: &str, max: usize) -> Result<Self, ParseError> {
        let entries = text.split(',').map(str::trim).filter(|entry| !entry.is_empty());
        let entries: Vec<&str> = entries.take(max + 1).collect();
        if entries.len() > max {
            return Err(ParseError(format!("the list has more than {max} entries")));
        }
        let network = |entry: &&str| {
            let parsed = entry.parse().or_else(|_| entry.parse::<IpAddr>().map(IpNet::from));
            parsed.map_err(|_| {
                ParseError(format!("\"{entry}\" is not an address or a network like 10.0.0.0/8"))
            })
        };
        let networks = entries.iter().map(network).collect::<Result<_, _>>()?;
        Ok(Self { text: entries.join(","), networks })
    }

    pub(crate) fn contains(&self, address: IpAddr) -> bool {
        // A dual-stack listener reports IPv4 peers as mapped IPv6 addresses.
        self.networks.iter().any(|network| network.contains(&address.to_canonical()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_match_networks_of_their_family() {
        let list = Networks::parse(" 10.1.0.0/16, 192.0.2.7,fd00::/8,", 3).unwrap();
        assert_eq!(list.text, "10.1.0.0/16,192.0.2.7,fd00::/8");
        for inside in ["10.1.255.1", "192.0.2.7", "::ffff:192.0.2.7", "fd12::1"] {
            assert!(list.contains(inside.parse().unwrap()), "{inside}");
        }
        for outside in ["10.2.0.1", "192.0.2.8", "fe80::1"] {
            assert!(!list.contains(outside.parse().unwrap()), "{outside}");
        }
        for bad in ["10.0.0.0/33", "localhost", "10.0.0", "::1,::2,::3,::4"] {
            assert!(Networks::parse(bad, 3).is_err(), "{bad}");
        }
    }
}
