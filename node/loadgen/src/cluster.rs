//! The servers that a command connects to, from its flags and URLs.

use crdb_shell::names::quoted;
use crdb_shell::{Client, ConnectionArgs, Environment, Target, TargetError};

use crate::error::Error;

/// The database that exists in crdb and in PostgreSQL, from which others are created.
const MAINTENANCE_DATABASE: &str = "postgres";

/// Flags that select the servers.
#[derive(Clone, Debug, clap::Args)]
#[command(mut_arg("database", |database| database.alias("db")))]
pub(crate) struct ClusterArgs {
    /// Connection URLs, as for --url; sessions are spread over them. Unless a URL, a flag or a
    /// variable names a database, it has the name of the workload
    #[arg(value_name = "URL", conflicts_with = "url")]
    urls: Vec<String>,
    #[command(flatten, next_help_heading = "Connection")]
    connection: ConnectionArgs,
}

impl ClusterArgs {
    /// Resolves the flags and the environment into at least one target.
    fn resolve(&self, workload: &str, environment: Environment<'_>) -> Result<Vec<Target>, Error> {
        // This variable has the lowest precedence, so it can supply another default.
        let with_defaults = |name: &str| {
            let value = environment(name).filter(|value| !value.is_empty());
            value.or_else(|| (name == "COCKROACH_DATABASE").then(|| workload.to_owned()))
        };
        let mut urls: Vec<Option<String>> = self.urls.iter().cloned().map(Some).collect();
        if urls.is_empty() {
            urls.push(self.connection.url.clone());
        }
        let mut targets: Vec<Target> = Vec::new();
        for url in urls {
            let resolved =
                ConnectionArgs { url, ..self.connection.clone() }.resolve(&with_defaults);
            let mut target = resolved.map_err(|error| {
                Error::InvalidFlags(match error {
                    // The URL is not quoted, because it may contain a password.
                    TargetError::Url(reason) => {
                        format!("invalid URL {}: {reason}", targets.len() + 1)
                    }
                    other => other.to_string(),
                })
            })?;
            if let Some(first) = targets.first().filter(|it| it.database != target.database) {
                return Err(Error::InvalidFlags(format!(
                    "the URLs name different databases, {:?} and {:?}",
                    first.database, target.database
                )));
            }
            if target.application_name == crdb_shell::DEFAULT_APPLICATION_NAME {
                workload.clone_into(&mut target.application_name);
            }
            targets.push(target);
        }
        Ok(targets)
    }

    /// Logs in to every server. Returns the cluster, and a session at its first server.
    pub(crate) async fn connect(
        &self,
        workload: &str,
        environment: Environment<'_>,
        missing_database: MissingDatabase,
    ) -> Result<(Cluster, Client), Error> {
        let mut targets = self.resolve(workload, environment)?;
        let mut first = None;
        for target in &mut targets {
            let client = match connect(target).await {
                Err(error)
                    if error.is_unknown_database()
                        && missing_database == MissingDatabase::Create
                        && first.is_none() =>
                {
                    create_database(target).await?;
                    connect(target).await?
                }
                outcome => outcome?,
            };
            first.get_or_insert(client);
            // Only this first login may ask for a password, not those of running workers.
            target.security.prompt_for_password = false;
        }
        Ok((Cluster { targets }, first.expect("there is at least one target")))
    }
}

/// The response to a database that does not exist.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MissingDatabase {
    Create,
    Fail,
}

async fn connect(target: &mut Target) -> Result<Client, Error> {
    Client::connect_once(target).await.map_err(Error::Connect)
}

async fn create_database(target: &Target) -> Result<(), Error> {
    let mut other = Target { database: MAINTENANCE_DATABASE.to_owned(), ..target.clone() };
    let create = async {
        let mut client = Client::connect_once(&mut other).await?;
        client.run(&format!("CREATE DATABASE {}", quoted(&target.database))).await
    };
    create.await.map(drop).map_err(|error| Error::Failed {
        message: format!("cannot create the database {:?}: {error}", target.database),
        hint: "create it as an administrator, or name an existing one with --database.",
    })
}

/// The servers of one database. There is at least one.
#[derive(Debug)]
pub(crate) struct Cluster {
    targets: Vec<Target>,
}

impl Cluster {
    /// Connects the session with this number to its server.
    pub(crate) async fn connect(&self, session: u32) -> Result<Client, Error> {
        let own = self.rotation(session).next().expect("there is at least one target");
        connect(&mut own.clone()).await
    }

    /// Connects a session to its server, or else to the next one that accepts it. If none does,
    /// returns the error of its own.
    pub(crate) async fn reconnect(&self, session: u32) -> Result<Client, Error> {
        let own = self.connect(session).await;
        if own.is_err() {
            for target in self.rotation(session).skip(1) {
                if let Ok(client) = connect(&mut target.clone()).await {
                    return Ok(client);
                }
            }
        }
        own
    }

    /// Returns all servers, starting with that of a session.
    fn rotation(&self, session: u32) -> impl Iterator<Item = &Target> {
        let count = self.targets.len();
        self.targets.iter().cycle().skip(session as usize % count).take(count)
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Flags {
        #[command(flatten)]
        cluster: ClusterArgs,
    }

    fn resolve(line: &str, variable: (&str, &str)) -> Result<Vec<String>, Error> {
        let flags = Flags::parse_from(std::iter::once("").chain(line.split_whitespace()));
        let environment = |name: &str| (name == variable.0).then(|| variable.1.to_owned());
        let targets = flags.cluster.resolve("kv", &environment)?;
        Ok(targets.iter().map(|it| format!("{}@{}/{}", it.user, it.host, it.database)).collect())
    }

    #[test]
    fn the_database_is_named_after_the_workload_by_default() {
        let none = ("", "");
        assert_eq!(resolve("", none).unwrap(), ["root@localhost/kv"]);
        assert_eq!(resolve("", ("COCKROACH_DATABASE", "d")).unwrap(), ["root@localhost/d"]);
        assert_eq!(resolve("--url=postgres://a/d", none).unwrap(), ["root@a/d"]);
        let urls = "--user=ann postgres://a postgres://bob@b/kv";
        assert_eq!(resolve(urls, ("CRDB_URL", "postgres://c")).unwrap(), ["ann@a/kv", "bob@b/kv"]);
    }

    #[test]
    fn sessions_take_the_servers_in_turn() {
        let flags = Flags::parse_from(["", "postgres://a", "postgres://b", "postgres://c"]);
        let cluster = Cluster { targets: flags.cluster.resolve("kv", &|_| None).unwrap() };
        let hosts = |session| cluster.rotation(session).map(|it| &*it.host).collect::<String>();
        assert_eq!([0, 1, 2, 3].map(hosts), ["abc", "bca", "cab", "abc"]);
    }

    #[test]
    fn errors_about_urls_show_no_password() {
        for urls in ["postgres://u:secret@a/x postgres://u:secret@b/y", "http://u:secret@a"] {
            let error = resolve(urls, ("", "")).unwrap_err();
            assert!(matches!(&error, Error::InvalidFlags(text) if !text.contains("secret")));
        }
    }
}
