//! Tasks: the parts of a job that its coordinator has other nodes run.
//!
//! A task is a request and a response, without state on the worker. The worker stops when the
//! coordinator drops the call, but a task may still run twice, also at the same time.

use bytes::Bytes;
use crdb_keys::NodeId;
use crdb_value::{Result, SqlError, SqlState};
use prost::{Enumeration, Message};

use super::Backups;

/// The type of a task. Sent from `Version::BACKUPS` on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
#[repr(i32)]
pub(super) enum TaskKind {
    /// It writes the versions of some spans to a destination.
    Export = 0,
    /// It writes rows of a backup into the tables of a restore.
    Load = 1,
    /// It reads and checks data files. Sent from `Version::V0_2` on.
    CheckFiles = 2,
    /// It checks the indexes and constraints of restored tables. Sent from `Version::V0_2` on.
    Verify = 3,
}

/// A task of any type. Sent from `Version::BACKUPS` on.
#[derive(Message)]
#[prost(skip_debug)]
struct TaskRequest {
    #[prost(enumeration = "TaskKind", tag = "1")]
    kind: i32,
    #[prost(bytes = "bytes", tag = "2")]
    body: Bytes,
}

/// The result or the error of a task. Sent from `Version::BACKUPS` on.
#[derive(Message)]
struct TaskResponse {
    #[prost(bytes = "bytes", tag = "1")]
    body: Bytes,
    /// The SQLSTATE of the error, or empty for success.
    #[prost(string, tag = "2")]
    code: String,
    #[prost(string, tag = "3")]
    message: String,
    #[prost(string, optional, tag = "4")]
    hint: Option<String>,
}

fn decode<T: Message + Default>(bytes: Bytes) -> Result<T> {
    T::decode(bytes).map_err(|error| SqlError::internal(format!("a task does not decode: {error}")))
}

fn encode(message: impl Message) -> Bytes {
    message.encode_to_vec().into()
}

impl Backups {
    /// Runs a task on `worker`, which may be this node. Fails with 57P03 if the worker does not
    /// respond. An error loses its detail, which may quote a row.
    pub(super) async fn run_task<R: Message + Default>(
        &self,
        worker: NodeId,
        kind: TaskKind,
        task: &impl Message,
    ) -> Result<R> {
        let request = encode(TaskRequest { kind: kind.into(), body: task.encode_to_vec().into() });
        let response = match self.node.peers() {
            Some(peers) => peers.run_task(worker, request).await.map_err(|reason| {
                let message = format!("{worker} did not finish a task: {reason}");
                SqlError::new(SqlState::CANNOT_CONNECT_NOW, message)
            })?,
            None => Box::pin(self.serve_task(request)).await,
        };
        let TaskResponse { body, code, message, hint } = decode(response)?;
        if code.is_empty() {
            return decode(body);
        }
        let code = SqlState::find(&code).unwrap_or(SqlState::DATA_EXCEPTION);
        Err(hint.into_iter().fold(SqlError::new(code, message), SqlError::with_hint))
    }

    /// Whether an encoded task is a part of a backup.
    #[must_use]
    pub fn is_backup_task(request: &Bytes) -> bool {
        decode(request.clone()).is_ok_and(|it: TaskRequest| it.kind == TaskKind::Export as i32)
    }

    /// Runs a task that `SqlPeers::run_task` has delivered, and
    /// returns its response. It compresses and encrypts, so it should have a thread of its own.
    pub async fn serve_task(&self, request: Bytes) -> Bytes {
        encode(match self.dispatch_task(request).await {
            Ok(body) => TaskResponse { body, ..TaskResponse::default() },
            Err(error) => TaskResponse {
                body: Bytes::new(),
                code: error.code.as_str().to_owned(),
                message: error.message.clone(),
                hint: error.fields().hint,
            },
        })
    }

    async fn dispatch_task(&self, request: Bytes) -> Result<Bytes> {
        let TaskRequest { kind, body } = decode(request)?;
        match TaskKind::try_from(kind) {
            Ok(TaskKind::Export) => Box::pin(self.run_export_task(decode(body)?)).await.map(encode),
            Ok(TaskKind::Load) => Box::pin(self.run_load_task(decode(body)?)).await.map(encode),
            Ok(TaskKind::CheckFiles) => {
                Box::pin(self.run_check_files_task(decode(body)?)).await.map(encode)
            }
            Ok(TaskKind::Verify) => Box::pin(self.run_verify_task(decode(body)?)).await.map(encode),
            Err(_) => Err(SqlError::unsupported(format!("a task of type {kind}"))
                .with_hint("Upgrade this node.")),
        }
    }
}
