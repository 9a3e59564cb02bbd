//! Host-based authentication rules, in the format of PostgreSQL's `pg_hba.conf`.
//!
//! A line is `TYPE DATABASE USER ADDRESS METHOD`, and the first line that matches decides.

use std::net::IpAddr;

use ipnet::IpNet;

/// The maximum size of the rules, which every login scans.
const TEXT_BYTES_MAX: usize = 64 << 10;

/// The way in which a client must prove its identity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Method {
    /// With a client certificate.
    Certificate,
    /// With a password, through SCRAM.
    Password,
    /// With a certificate if it presented one, otherwise with a password.
    CertificateOrPassword,
    /// Not at all.
    Trust,
    /// It is refused.
    Reject,
}

/// The facts of a login that rules match on.
#[derive(Clone, Copy, Debug)]
pub struct Attempt<'a> {
    /// The requested user.
    pub user: &'a str,
    /// The client's address.
    pub address: IpAddr,
    /// Whether the connection uses TLS.
    pub tls: bool,
}

/// A list of rules. Without any, everybody may log in with a certificate or a password.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rules {
    text: String,
    rules: Vec<Rule>,
}

/// The error for an invalid rule.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {reason}")]
pub struct RulesError {
    line: usize,
    reason: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Rule {
    /// Whether the connection must use TLS, or must not.
    tls: Option<bool>,
    users: Names,
    network: Option<IpNet>,
    method: Method,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Names {
    All,
    Listed(Vec<String>),
}

/// One entry of a comma-separated field. Quotes turn a keyword into a name.
#[derive(Debug, Default)]
struct Word {
    text: String,
    quoted: bool,
}

impl Rules {
    /// Parses the rules, with any line ends and an optional byte order mark.
    pub fn parse(text: &str) -> Result<Self, RulesError> {
        if text.len() > TEXT_BYTES_MAX {
            let reason = format!("the rules are longer than {TEXT_BYTES_MAX} bytes");
            return Err(RulesError { line: 1, reason });
        }
        let text = text.trim_start_matches('\u{feff}').replace("\r\n", "\n").replace('\r', "\n");
        let mut rules = Vec::new();
        for (index, line) in text.lines().enumerate() {
            let rule = fields(line).and_then(|fields| parse_rule(&fields));
            rules.extend(rule.map_err(|reason| RulesError { line: index + 1, reason })?);
        }
        Ok(Self { text: text.trim().to_owned(), rules })
    }

    /// Returns rules that reject everybody, as a substitute for `text`, which does not parse.
    #[must_use]
    pub fn rejecting(text: &str) -> Self {
        let (users, method) = (Names::All, Method::Reject);
        let rule = Rule { tls: None, users, network: None, method };
        Self { text: text.to_owned(), rules: vec![rule] }
    }

    /// The rules as written, with normalised line ends.
    #[must_use]
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Returns the method of the first rule that matches, if any does.
    #[must_use]
    pub fn method(&self, attempt: &Attempt<'_>) -> Option<Method> {
        if self.rules.is_empty() {
            return Some(Method::CertificateOrPassword);
        }
        // A dual-stack listener reports IPv4 clients as mapped IPv6 addresses.
        let address = attempt.address.to_canonical();
        let matches = |rule: &&Rule| {
            rule.tls.is_none_or(|tls| tls == attempt.tls)
                && rule.users.contains(attempt.user)
                && rule.network.is_none_or(|network| network.contains(&address))
        };
        self.rules.iter().find(matches).map(|rule| rule.method)
    }
}

impl Names {
    fn parse(words: &[Word]) -> Result<Self, String> {
        for word in words.iter().filter(|word| !word.quoted) {
            let keyword =
                ["sameuser", "samerole", "samegroup", "replication"].contains(&&*word.text);
            if keyword || word.text.starts_with(['+', '@', '/']) {
                return Err(format!("{:?} is not supported; use all or list the names", word.text));
            }
        }
        if words.iter().any(|word| !word.quoted && word.text == "all") {
            return Ok(Self::All);
        }
        Ok(Self::Listed(words.iter().map(|word| word.text.clone()).collect()))
    }

    fn contains(&self, name: &str) -> bool {
        match self {
            Self::All => true,
            Self::Listed(names) => names.iter().any(|listed| listed == name),
        }
    }
}

/// Splits a line into fields, and each field into its comma-separated words.
fn fields(line: &str) -> Result<Vec<Vec<Word>>, String> {
    let mut fields: Vec<Vec<Word>> = Vec::new();
    let mut characters = line.chars().peekable();
    let mut continues = false;
    loop {
        while characters.next_if(|next| next.is_whitespace()).is_some() {}
        if matches!(characters.peek(), None | Some('#')) {
            return Ok(fields);
        }
        let (mut word, mut in_quotes) = (Word::default(), false);
        let ends_word = |next: &char| next.is_whitespace() || matches!(next, ',' | '#');
        while let Some(next) = characters.next_if(|next| in_quotes || !ends_word(next)) {
            match next {
                '"' if in_quotes && characters.next_if_eq(&'"').is_some() => word.text.push('"'),
                '"' => (in_quotes, word.quoted) = (!in_quotes, true),
                other => word.text.push(other),
            }
        }
        if in_quotes {
            return Err("a quote is not closed".to_owned());
        }
        if word.text.is_empty() {
            return Err("a name is empty".to_owned());
        }
        match fields.last_mut().filter(|_| continues) {
            Some(field) => field.push(word),
            None => fields.push(vec![word]),
        }
        continues = characters.next_if_eq(&',').is_some();
    }
}

fn parse_rule(fields: &[Vec<Word>]) -> Result<Option<Rule>, String> {
    let Some((kind, rest)) = fields.split_first() else { return Ok(None) };
    let (tls, is_local) = match single(kind)? {
        "host" => (None, false),
        "hostssl" => (Some(true), false),
        "hostnossl" => (Some(false), false),
        "local" => (None, true),
        other => return Err(format!("unknown type {other:?}; use host, hostssl or hostnossl")),
    };
    let (databases, users, network, method) = match rest {
        // Nodes have no Unix sockets, so this rule is valid but never matches.
        [databases, _, method] if is_local => (databases, Names::Listed(Vec::new()), None, method),
        [databases, users, address, method] if !is_local => {
            (databases, Names::parse(users)?, parse_network(single(address)?)?, method)
        }
        _ => return Err("expected TYPE DATABASE USER ADDRESS METHOD, without options".to_owned()),
    };
    let method = match single(method)? {
        "cert" => Method::Certificate,
        "password" | "scram-sha-256" => Method::Password,
        "cert-password" | "cert-scram-sha-256" => Method::CertificateOrPassword,
        "trust" => Method::Trust,
        "reject" => Method::Reject,
        other => {
            return Err(format!(
                "unsupported method {other:?}; use cert, password, scram-sha-256, cert-password, \
                 cert-scram-sha-256, trust or reject"
            ));
        }
    };
    // A session can change its database, so a rule for one would hold only at login.
    if Names::parse(databases)? != Names::All {
        return Err(
            "DATABASE must be all; restrict databases with the CONNECT privilege".to_owned()
        );
    }
    Ok(Some(Rule { tls, users, network, method }))
}

fn single(field: &[Word]) -> Result<&str, String> {
    match field {
        [word] => Ok(&word.text),
        _ => Err("only USER can be a list".to_owned()),
    }
}

fn parse_network(text: &str) -> Result<Option<IpNet>, String> {
    if text == "all" {
        return Ok(None);
    }
    let network = text.parse().or_else(|_| text.parse::<IpAddr>().map(IpNet::from));
    network.map(Some).map_err(|_| format!("{text:?} is neither all nor a network like 10.0.0.0/8"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const RULES: &str = "# TYPE DATABASE USER ADDRESS METHOD\n\
        local all all trust\n\
        hostnossl all all all reject # comment\n\
        host all app,  \"all\",\"x\"\"#\" 10.0.0.0/8 password\n\
        hostssl all ops fd00::1 cert\n";

    #[test]
    fn the_first_matching_rule_decides() {
        let rules = Rules::parse(RULES).unwrap();
        for (user, address, tls, expected) in [
            ("app", "10.1.2.3", true, Some(Method::Password)),
            ("x\"#", "::ffff:10.1.2.3", true, Some(Method::Password)),
            ("app", "10.1.2.3", false, Some(Method::Reject)),
            ("ops", "fd00::1", true, Some(Method::Certificate)),
            ("ops", "10.1.2.3", true, None),
            ("app", "11.1.2.3", true, None),
        ] {
            let attempt = Attempt { user, address: address.parse().unwrap(), tls };
            assert_eq!(rules.method(&attempt), expected, "{attempt:?}");
            assert_eq!(Rules::default().method(&attempt), Some(Method::CertificateOrPassword));
        }
        for saved in [RULES.replace('\n', "\r"), format!("\u{feff}{}", RULES.replace('\n', "\r\n"))]
        {
            assert_eq!(Rules::parse(&saved).unwrap(), rules);
        }
    }

    #[test]
    fn errors_name_the_line_and_the_remedy() {
        for (line, expected) in [
            ("hots all all all cert", "unknown type \"hots\""),
            ("host all all cert", "expected TYPE DATABASE USER ADDRESS METHOD"),
            ("host all all all cert map=x", "without options"),
            ("host all all all md5", "unsupported method \"md5\""),
            ("host all all example.com cert", "neither all nor a network"),
            ("host all +admins all cert", "\"+admins\" is not supported"),
            ("host all \"app all cert", "not closed"),
            ("host all a,,b all cert", "is empty"),
            ("host all all ::1,::2 cert", "can be a list"),
            ("host shop all all cert", "DATABASE must be all"),
        ] {
            let message = Rules::parse(&format!("\n{line}")).unwrap_err().to_string();
            assert!(message.starts_with("line 2: ") && message.contains(expected), "{message}");
        }
        assert!(Rules::parse(&"#".repeat(TEXT_BYTES_MAX + 1)).is_err());
    }
}
