//! The names, networks and DNS configuration of the three local sites.

/// A Kubernetes cluster of one machine that is one site of a database.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Site {
    /// The first site.
    Us,
    /// The second site.
    Eu,
    /// The third site.
    Ap,
}

impl Site {
    /// All sites.
    pub const ALL: [Site; 3] = [Site::Us, Site::Eu, Site::Ap];

    /// Returns the name of the site, which is also that of its region and its kubeconfig context.
    pub fn name(self) -> &'static str {
        match self {
            Site::Us => "us",
            Site::Eu => "eu",
            Site::Ap => "ap",
        }
    }

    /// Returns the zone of its machine.
    pub fn zone(self) -> String {
        format!("{}-a", self.name())
    }

    /// Returns its DNS domain, which replaces `cluster.local`.
    pub fn domain(self) -> String {
        format!("{}.example", self.name())
    }

    /// Returns the CIDR of its pods.
    pub fn pod_subnet(self) -> String {
        format!("10.{}.0.0/16", 241 + self as u8)
    }

    /// Returns the CIDR of its Services.
    pub(crate) fn service_subnet(self) -> String {
        format!("10.{}.0.0/16", 97 + self as u8)
    }

    /// Returns the address of its DNS Service, which kubeadm makes the tenth of the subnet.
    pub(crate) fn name_server(self) -> String {
        self.service_subnet().replace(".0/16", ".10")
    }

    /// Returns the destinations that the other sites route to this one.
    pub(crate) fn routed(self) -> [String; 2] {
        [self.pod_subnet(), self.name_server()]
    }

    /// Returns the other two sites.
    pub fn others(self) -> impl Iterator<Item = Site> {
        Site::ALL.into_iter().filter(move |other| *other != self)
    }

    /// Returns the configuration of its CoreDNS, which forwards the domains of the other sites.
    /// All other names do not exist, so no lookup leaves the clusters.
    pub(crate) fn corefile(self) -> String {
        let zones = format!("{} in-addr.arpa", self.domain());
        let mut text = format!("{zones} {{\n  errors\n  ready\n  kubernetes {zones}\n}}\n");
        for other in self.others() {
            let (domain, server) = (other.domain(), other.name_server());
            text.push_str(&format!("{domain} {{\n  errors\n  forward . {server}\n}}\n"));
        }
        text + ". {\n  health\n  template ANY ANY {\n    rcode NXDOMAIN\n  }\n}\n"
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lookups_are_forwarded_only_to_the_other_sites() {
        let text = Site::Eu.corefile();
        let targets = text.lines().filter_map(|line| line.strip_prefix("  forward . "));
        assert_eq!(targets.collect::<Vec<_>>(), ["10.97.0.10", "10.99.0.10"]);
    }
}
