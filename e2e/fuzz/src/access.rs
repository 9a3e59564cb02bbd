//! Targets for host-based rules and for the messages of a password login.

use crdb_auth::{Attempt, Rules, ScramExchange, Verifier};

/// Parses host-based rules. The text that a node stores must give the same rules again.
pub(crate) fn rules(input: &[u8]) {
    let Ok(text) = std::str::from_utf8(input) else { return };
    let Ok(rules) = Rules::parse(text) else { return };
    assert_eq!(Rules::parse(rules.text()).as_ref(), Ok(&rules));
    let address = [10, 0, 0, 1].into();
    let _method = rules.method(&Attempt { user: "ann", address, tls: true });
}

pub(crate) fn rule_seeds() -> Vec<Vec<u8>> {
    [
        "host all all all cert-password\nlocal all all trust # comment\n",
        "hostssl all ann,\"x\"\"y\" 10.0.0.0/8 scram-sha-256\r\n",
        "\u{feff}hostnossl all all fd00::1 reject\rhost all root ::/0 cert",
    ]
    .map(Vec::from)
    .into()
}

/// Runs a SCRAM exchange for a user without a password, which must fail. The input is the
/// mechanism and the client's two messages, a line each. `@` stands for the server's nonce.
pub(crate) fn scram(input: &[u8]) {
    let mut lines = input.splitn(3, |byte| *byte == b'\n');
    let (Some(mechanism), Some(first), Some(last)) = (lines.next(), lines.next(), lines.next())
    else {
        return;
    };
    for end_point in [None, Some(b"end".as_slice())] {
        let started = ScramExchange::start(Verifier::decoy("", "ann"), end_point, mechanism, first);
        let Ok((exchange, response)) = started else { continue };
        let nonce = response.split(|byte| *byte == b',').next().unwrap_or_default();
        let last = last.split(|byte| *byte == b'@').collect::<Vec<_>>().join(nonce);
        assert!(exchange.finish(&last).is_err(), "a login without a password succeeded");
    }
}

pub(crate) fn scram_seeds() -> Vec<Vec<u8>> {
    let proof = format!("@,p={}=", "A".repeat(43));
    let bound = "cD10bHMtc2VydmVyLWVuZC1wb2ludCwsZW5k";
    [
        format!("SCRAM-SHA-256\nn,,n=,r=abcdefgh\nc=biws,{proof}"),
        format!("SCRAM-SHA-256\ny,,n=a=2Cb,r=abcdefgh\nc=eSws,{proof}"),
        format!("SCRAM-SHA-256-PLUS\np=tls-server-end-point,,n=,r=abcdefgh\nc={bound},{proof}"),
    ]
    .map(Vec::from)
    .into()
}
