//! Tests of the resolution of connection settings.

use super::*;

fn lookup(environment: &[(&str, &str)]) -> impl Fn(&str) -> Option<String> {
    |name| environment.iter().find(|(known, _)| *known == name).map(|(_, v)| (*v).to_owned())
}

fn resolve(args: &ConnectionArgs, environment: &[(&str, &str)]) -> Result<String, String> {
    args.resolve(&lookup(environment))
        .map(|target| format!("{} {} {}", target.address(), target.user, target.database))
        .map_err(|error| error.to_string())
}

fn insecure() -> ConnectionArgs {
    ConnectionArgs { insecure: true, ..ConnectionArgs::default() }
}

fn with_url(url: &str) -> ConnectionArgs {
    ConnectionArgs { url: Some(url.to_owned()), ..ConnectionArgs::default() }
}

#[test]
fn defaults_flags_and_environment() {
    assert_eq!(resolve(&insecure(), &[]).unwrap(), "localhost:26257 root defaultdb");
    let args = ConnectionArgs {
        host: Some("db".to_owned()),
        port: Some(5),
        user: Some("ann".to_owned()),
        database: Some("shop".to_owned()),
        ..insecure()
    };
    assert_eq!(resolve(&args, &[("COCKROACH_HOST", "other")]).unwrap(), "db:5 ann shop");
    let environment = [
        ("COCKROACH_HOST", "a:1"),
        ("CRDB_HOST", "b:2"),
        ("COCKROACH_USER", "eve"),
        ("COCKROACH_DATABASE", "x"),
        ("COCKROACH_INSECURE", "true"),
    ];
    assert_eq!(resolve(&ConnectionArgs::default(), &environment).unwrap(), "b:2 eve x");
}

#[test]
fn a_url_overrides_flags_but_a_flag_overrides_a_url_of_the_environment() {
    let args = ConnectionArgs {
        host: Some("ignored".to_owned()),
        ..with_url("postgresql://ann@db:7/shop?sslmode=disable&application_name=x")
    };
    assert_eq!(resolve(&args, &[]).unwrap(), "db:7 ann shop");
    assert_eq!(
        resolve(&with_url("postgres://[::1]?sslmode=disable"), &[]).unwrap(),
        "[::1]:26257 root defaultdb"
    );
    let environment = [("CRDB_URL", "postgresql://db:7?sslmode=disable")];
    assert_eq!(resolve(&ConnectionArgs::default(), &environment).unwrap(), "db:7 root defaultdb");
    let args = ConnectionArgs { host: Some("h".to_owned()), ..insecure() };
    assert_eq!(resolve(&args, &environment).unwrap(), "h:26257 root defaultdb");
}

#[test]
fn the_connect_timeout_comes_from_url_flag_or_environment() {
    let seconds = |args: &ConnectionArgs, variable: &str| {
        let lookup = |name: &str| (name == "CRDB_CONNECT_TIMEOUT").then(|| variable.to_owned());
        args.resolve(&lookup).map(|target| target.connect_timeout.as_secs()).ok()
    };
    let flag = ConnectionArgs { connect_timeout: Some(Duration::from_secs(2)), ..insecure() };
    let url = Some("postgresql://db?connect_timeout=3".to_owned());
    assert_eq!(seconds(&insecure(), ""), Some(15));
    assert_eq!(seconds(&insecure(), "1"), Some(1));
    assert_eq!(seconds(&insecure(), "soon"), None);
    assert_eq!(seconds(&flag, "1"), Some(2));
    assert_eq!(seconds(&ConnectionArgs { url, ..flag }, "1"), Some(3));
}

fn security(args: &ConnectionArgs, environment: &[(&str, &str)]) -> Security {
    args.resolve(&lookup(environment)).unwrap().security
}

#[test]
fn the_server_is_verified_unless_something_says_otherwise() {
    use SslMode::{Allow, Disable, Require, VerifyCa, VerifyFull};
    let (none, pg) = (ConnectionArgs::default(), ("PGSSLMODE", "allow"));
    let dir = ConnectionArgs { certs_dir: Some("certs".into()), ..ConnectionArgs::default() };
    let url = Some("postgresql://db?sslmode=require".to_owned());
    for (args, environment, expected) in [
        (&none, vec![], VerifyFull),
        (&none, vec![pg], Allow),
        (&none, vec![pg, ("CRDB_INSECURE", "1")], Disable),
        (&none, vec![pg, ("CRDB_CERTS_DIR", "certs")], VerifyFull),
        (&insecure(), vec![("PGSSLMODE", "invalid")], Disable),
        (&dir, vec![pg, ("COCKROACH_INSECURE", "1")], VerifyFull),
        (&with_url("postgresql://db"), vec![], VerifyFull),
        (&with_url("postgresql://db?sslmode=verify-ca"), vec![pg], VerifyCa),
        (&with_url("postgresql://db?sslmode=disable"), vec![("PGSSLMODE", "invalid")], Disable),
        (&ConnectionArgs { url, ..insecure() }, vec![], Require),
    ] {
        assert_eq!(security(args, &environment).ssl_mode, expected, "{args:?} {environment:?}");
    }
}

#[test]
fn files_and_the_password_come_from_the_url_or_the_environment() {
    let file = |path: &str| Some(Pem::File(path.into()));
    let environment = [
        ("HOME", "/home/ann"),
        ("PGPASSWORD", "other"),
        ("PGSSLROOTCERT", "other.crt"),
        ("PGSSLKEY", "a.key"),
        ("PGCHANNELBINDING", "require"),
    ];
    let url = with_url("postgresql://ann:p%40ss@db?sslrootcert=my%20ca.crt&sslcert=a.crt");
    let found = security(&url, &environment);
    let expected = Security {
        ssl_mode: SslMode::VerifyFull,
        ca: file("my ca.crt"),
        certificate: file("a.crt"),
        key: file("a.key"),
        certs_dir: Some("/home/ann/.cockroach-certs".into()),
        server_name: None,
        password: Some(Password(b"p@ss".to_vec())),
        prompt_for_password: true,
        channel_binding: crate::ChannelBinding::Require,
    };
    assert_eq!(found, expected);
    assert_eq!(
        url.resolve(&lookup(&environment)).unwrap().url(),
        "postgresql://ann@db:26257/defaultdb?sslmode=verify-full&sslrootcert=my%20ca.crt\
         &sslcert=a.crt&sslkey=a.key"
    );
    let password = security(&ConnectionArgs::default(), &environment).password;
    assert_eq!(password, Some(Password(b"other".to_vec())));
}

#[test]
fn invalid_input_is_reported() {
    for (args, environment, expected) in [
        (with_url("mysql://db"), vec![], "does not start with postgresql://"),
        (with_url("postgresql://db?sslmode=maybe"), vec![], "unknown sslmode \"maybe\""),
        (with_url("postgresql://db:x?sslmode=disable"), vec![], "invalid --url"),
        (with_url("postgresql://db?channel_binding=x"), vec![], "unknown channel_binding"),
        (with_url("postgresql://db?sslrootcert=system"), vec![], "not supported"),
        (ConnectionArgs::default(), vec![("PGSSLMODE", "x")], "variable PGSSLMODE"),
        (with_url("postgresql://a,b/?sslmode=disable"), vec![], "more than one host"),
        (insecure(), vec![("CRDB_PORT", "many")], "\"many\" of environment variable CRDB_PORT"),
        (insecure(), vec![("COCKROACH_HOST", "a:b")], "invalid address \"a:b\""),
        (ConnectionArgs::default(), vec![("CRDB_INSECURE", "maybe")], "not a boolean"),
    ] {
        let error = resolve(&args, &environment).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn addresses() {
    let parse = |text| parse_address(text, 9).map_err(|error| error.to_string());
    assert_eq!(parse("a"), Ok(("a".to_owned(), 9)));
    assert_eq!(parse("a:1"), Ok(("a".to_owned(), 1)));
    assert_eq!(parse(":1"), Ok(("localhost".to_owned(), 1)));
    assert_eq!(parse("::1"), Ok(("::1".to_owned(), 9)));
    assert_eq!(parse("[::1]:2"), Ok(("::1".to_owned(), 2)));
    for bad in ["a:65536", "a:x", "[::1", "[::1]2", "a b", "http://a"] {
        assert!(parse(bad).is_err(), "{bad}");
    }
}

#[test]
fn urls_are_encoded() {
    let target = Target {
        host: "::1".to_owned(),
        port: 1,
        user: "a b".to_owned(),
        database: "ü".to_owned(),
        application_name: String::new(),
        options: None,
        connect_timeout: DEFAULT_CONNECT_TIMEOUT,
        security: Security::default(),
    };
    assert_eq!(target.url(), "postgresql://a%20b@[::1]:1/%C3%BC?sslmode=disable");
}
