//! Prepares a new connection, and migrates the schema `orc` to the version of this program.

use tokio_postgres::Client;
use tracing::info;

use super::error::ProjectionError;

/// The version of a migration is its position, counted from 1. A released migration never changes.
const MIGRATIONS: [&str; 2] =
    [include_str!("migrations/1-tables.sql"), include_str!("migrations/2-views.sql")];

/// A frozen leader would keep the checkpoint locked, so the server ends its transaction. Statements end before
/// the client gives up on them. Compiling a statement takes longer than a batch does.
const SESSION: &str = "
    SET idle_in_transaction_session_timeout = '15s';
    SET statement_timeout = '25s';
    SET default_transaction_isolation = 'read committed';
    SET client_min_messages = warning;
    SET jit = off";

/// The key of the advisory lock is `orc` in ASCII. `CREATE SCHEMA IF NOT EXISTS` would need the right to
/// create schemas even if an administrator has created this one.
const BEGIN_MIGRATION: &str = "
    SELECT pg_advisory_xact_lock(x'6f7263'::bigint);
    DO $$ BEGIN IF to_regnamespace('orc') IS NULL THEN CREATE SCHEMA orc; END IF; END $$;
    CREATE TABLE IF NOT EXISTS orc.migrations (
        version integer PRIMARY KEY,
        applied_at timestamptz NOT NULL DEFAULT now()
    )";

pub(super) async fn prepare(client: &mut Client) -> Result<(), ProjectionError> {
    client.batch_execute(SESSION).await?;
    let encoding: String = client.query_one("SHOW server_encoding", &[]).await?.try_get(0)?;
    if encoding != "UTF8" {
        return Err(ProjectionError::Encoding(encoding));
    }
    let transaction = client.transaction().await?;
    transaction.batch_execute(BEGIN_MIGRATION).await?;
    let newest = transaction.query_one("SELECT coalesce(max(version), 0) FROM orc.migrations", &[]).await?;
    let (found, known) = (newest.try_get(0)?, MIGRATIONS.len() as i32);
    if found > known {
        return Err(ProjectionError::NewerSchema { found, known });
    }
    for (version, migration) in (1..).zip(MIGRATIONS).filter(|(version, _)| *version > found) {
        transaction.batch_execute(migration).await?;
        transaction.execute("INSERT INTO orc.migrations (version) VALUES ($1)", &[&version]).await?;
    }
    transaction.commit().await?;
    if found < known {
        info!(from = found, to = known, "migrated the schema in PostgreSQL");
    }
    Ok(())
}
