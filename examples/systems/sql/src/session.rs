//! One connection: its startup, and the loop over its messages.

mod block;
mod control;
mod copy;
mod extended;
mod interruption;
mod prepared;
mod settings;
mod statements;
mod wire;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::net::TcpStream;
use tokio::sync::{Notify, watch};
use tokio::time::timeout;

use self::block::{Block, Phase};
use self::extended::Portals;
use self::prepared::{Prepared, Statements};
use self::settings::Settings;
use self::statements::Call;
use self::wire::{Message, Wire};
use crate::error::{Code, Error, Result};
use crate::execute::Outcome;
use crate::node::Node;
use crate::protocol::{CancelKey, Formats, Request, Response, Severity, Startup, Status};
use crate::sql::{self, Script};
use crate::table::key::FIRST_DATABASE;

/// Serves one client until it leaves, sends nonsense, or holds buffers that others need.
pub(crate) async fn serve(node: Arc<Node>, stream: TcpStream) {
    let eviction = Arc::new(Notify::new());
    let wire = Wire::new(stream, Arc::clone(&node), Arc::clone(&eviction));
    let mut session = Session::new(node, wire);
    let serving = async {
        if let Err(error) = session.run().await {
            session.wire.send(Response::Report(Severity::Fatal, &error));
            // The connection ends in any case.
            _ = timeout(LAST_WRITE_MAX, session.wire.flush()).await;
        }
    };
    tokio::select! {
        () = serving => {}
        () = eviction.notified() => {}
    }
}

struct Session {
    node: Arc<Node>,
    wire: Wire,
    settings: Settings,
    user: Arc<str>,
    database: Arc<str>,
    /// The open transaction. Each statement runs in one.
    block: Option<Block>,
    /// A session mostly uses the same tables again, so their keys are read with each snapshot.
    last_definitions: Vec<Bytes>,
    statements: Statements,
    portals: Portals,
    cancel_key: CancelKey,
    cancellations: watch::Sender<()>,
}

impl Session {
    fn new(node: Arc<Node>, wire: Wire) -> Self {
        let mut cancel_key = CancelKey(node.random().to_be_bytes());
        // Clients take the first half for the id of a process, which is positive.
        cancel_key.0[0] &= 0x7f;
        let cancellations = watch::Sender::new(());
        node.sessions.lock().insert(cancel_key, cancellations.clone());
        Self {
            wire,
            settings: Settings::default(),
            user: "".into(),
            database: FIRST_DATABASE.into(),
            block: None,
            last_definitions: Vec::new(),
            statements: Statements::new(&node.memory),
            portals: Portals::new(&node.memory),
            cancel_key,
            cancellations,
            node,
        }
    }

    async fn run(&mut self) -> Result<()> {
        let late = |_| Code::ConnectionFailure.error("the startup has taken too long");
        if !timeout(STARTUP_MAX, self.start()).await.map_err(late)?? {
            return Ok(());
        }
        let mut skips_to_sync = false;
        while let Some(message) = self.read().await? {
            match message.tag {
                b'X' => break,
                b'S' => skips_to_sync = false,
                // A client may still send the data of a COPY that has failed.
                b'd' | b'c' | b'f' => continue,
                _ if skips_to_sync => continue,
                _ => {}
            }
            let ends_exchange = matches!(message.tag, b'Q' | b'S' | b'F');
            // The future is large, and an idle connection should not hold its memory.
            match Box::pin(self.handle(&message)).await {
                Ok(()) => {}
                Err(error) if error.code == Code::ConnectionFailure => return Err(error),
                Err(error) => {
                    self.fail();
                    self.wire.send(Response::Report(Severity::Error, &error));
                    skips_to_sync = !ends_exchange;
                }
            }
            drop(message);
            if ends_exchange {
                self.send_ready();
            }
            if ends_exchange || skips_to_sync || self.wire.is_full() {
                self.wire.flush().await?;
            }
        }
        Ok(())
    }

    /// Returns whether the client has asked for a session.
    async fn start(&mut self) -> Result<bool> {
        loop {
            match self.wire.read_startup().await? {
                Startup::Encryption => self.wire.refuse_encryption().await?,
                Startup::Cancel(key) => {
                    if let Some(session) = self.node.sessions.lock().get(&key) {
                        session.send_replace(());
                    }
                    return Ok(false);
                }
                Startup::Session { minor_version, parameters } => {
                    // The future is large, and an idle connection should not hold its memory.
                    Box::pin(self.choose_database(&parameters)).await?;
                    self.greet(minor_version, &parameters)?;
                    self.wire.flush().await?;
                    return Ok(true);
                }
            }
        }
    }

    async fn choose_database(&mut self, parameters: &[(String, String)]) -> Result<()> {
        let find = |wanted| parameters.iter().find(|(name, _)| name == wanted).map(|it| &it.1);
        let Some(user) = find("user") else {
            return Err(Code::InvalidAuthorization.error("the startup message names no user"));
        };
        let name = find("database").filter(|name| !name.is_empty()).unwrap_or(user);
        self.user = sql::truncated(user).into();
        self.database = sql::truncated(name).into();
        if &*self.database == FIRST_DATABASE {
            return Ok(());
        }

        // A node without a majority still accepts clients. Each transaction repeats this check.
        let checked = timeout(DATABASE_CHECK_MAX, self.transaction()).await.map(|it| it.map(drop));
        self.roll_back();
        match checked {
            Ok(Err(error)) if error.code == Code::UndefinedDatabase => Err(error),
            _ => Ok(()),
        }
    }

    fn greet(&mut self, minor_version: u16, parameters: &[(String, String)]) -> Result<()> {
        let mut extensions = Vec::new();
        for (name, value) in parameters {
            match name.as_str() {
                "user" | "database" => {}
                _ if name.starts_with("_pq_.") => extensions.push(name.as_str()),
                _ => self.settings.set_default(name, value)?,
            }
        }
        if minor_version > 0 || !extensions.is_empty() {
            self.wire.send(Response::NegotiateProtocolVersion(&extensions));
        }
        self.wire.send(Response::AuthenticationOk);
        self.report_settings();
        self.wire.send(Response::BackendKeyData(self.cancel_key));
        self.send_ready();
        Ok(())
    }

    async fn handle(&mut self, message: &Message) -> Result<()> {
        let body = message.body.as_ref().map_err(Error::clone)?;
        let _memory = self.node.memory.reserve(body.len())?;
        match Request::decode(message.tag, body)? {
            Request::Query(text) => self.query(text).await,
            Request::Parse { name, text, types } => self.parse(name, text, &types).await,
            Request::Bind(bind) => self.bind(bind),
            Request::Describe(subject) => self.describe(subject),
            Request::Execute { portal, max_rows } => self.run_portal(portal, max_rows).await,
            Request::Close(subject) => {
                self.close(subject);
                Ok(())
            }
            Request::Flush => self.wire.flush().await,
            Request::Sync => self.commit_implicit().await,
            // The loop has dealt with these.
            Request::CopyData(_) | Request::CopyDone | Request::CopyFail(_) => Ok(()),
            Request::Terminate => Ok(()),
        }
    }

    /// Runs a simple query. Outside of a block, its statements form one transaction.
    async fn query(&mut self, text: &str) -> Result<()> {
        self.statements.remove("");
        self.portals.close("");
        let script = self.parse_script(text)?;
        let _memory = self.node.memory.reserve(script.tokens * prepared::BYTES_PER_TOKEN)?;
        let count = script.statements.len();
        if count == 0 {
            self.wire.send(Response::EmptyQuery);
            return self.commit_implicit().await;
        }
        let formats = Formats::default();
        for (index, statement) in script.statements.into_iter().enumerate() {
            let prepared = Prepared::simple(statement);
            let is_last = index + 1 == count;
            let call = Call { prepared: &prepared, parameters: &[], formats: &formats, is_last };
            let outcome = self.execute(&call).await?;
            if let Some(rows) = outcome.rows.as_ref().filter(|_| !outcome.is_copy()) {
                self.wire.send(Response::RowDescription(&rows.fields, &formats));
            }
            self.send_outcome(outcome).await?;
            // Statements that never wait must not keep the thread either.
            tokio::task::coop::consume_budget().await;
        }
        Ok(())
    }

    fn parse_script(&self, text: &str) -> Result<Script> {
        let parsed = sql::parse(text);
        // PostgreSQL would have parsed it, and then refused it in a failed block.
        if parsed.as_ref().is_err_and(|error| error.code == Code::Unsupported) {
            self.check_not_failed()?;
        }
        parsed
    }

    async fn send_outcome(&mut self, mut outcome: Outcome) -> Result<()> {
        for (severity, notice) in &outcome.notices {
            if self.settings.shows(*severity) {
                self.wire.send(Response::Report(*severity, notice));
            }
        }
        let interruption = self.interruption_of_rows(&outcome);
        if let Some(rows) = &mut outcome.rows {
            if let Some(format) = &rows.formats.copy {
                self.begin_copy_to(&rows.fields, format);
            }
            self.wire.send_rows(&rows.take_messages(), interruption.as_ref()).await?;
            if outcome.is_copy() {
                self.wire.send(Response::CopyDone);
            }
        }
        self.wire.send(Response::CommandComplete(&outcome.tag()));
        if self.wire.is_full() {
            self.wire.flush().await?;
        }
        Ok(())
    }

    fn send_ready(&mut self) {
        self.report_settings();
        self.wire.send(Response::ReadyForQuery(match self.phase() {
            Phase::Implicit => Status::Idle,
            Phase::Explicit => Status::InTransaction,
            Phase::Failed => Status::Failed,
        }));
    }

    fn report_settings(&mut self) {
        for (name, value) in self.settings.take_changes() {
            self.wire.send(Response::ParameterStatus { name, value: &value });
        }
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.node.sessions.lock().remove(&self.cancel_key);
    }
}

/// As in PostgreSQL.
const STARTUP_MAX: Duration = Duration::from_secs(60);

/// Below the shortest `connect_timeout` of libpq, which is 2 s.
const DATABASE_CHECK_MAX: Duration = Duration::from_millis(1500);

const LAST_WRITE_MAX: Duration = Duration::from_secs(1);
