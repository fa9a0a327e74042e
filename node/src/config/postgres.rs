//! The settings of the projection into PostgreSQL.

use std::path::PathBuf;

use orc_integrations::postgres::Database;

use super::reader::Reader;

impl Reader<'_> {
    /// Also removes the note that `state.storageType` lacks a database.
    pub(super) fn postgres(&mut self, notes: &mut Vec<String>) -> Option<Database> {
        let password_file = self.text("postgres.password-file").map(PathBuf::from);
        let Some(url) = self.text("postgres.url") else {
            if password_file.is_some() {
                notes.push("postgres.password-file has no effect without postgres.url".to_owned());
            }
            return None;
        };
        notes.retain(|note| !note.starts_with("state.storageType"));
        let (_, origin) = self.layers.get("postgres.url")?;
        let database = Database::new(&url, password_file.as_deref());
        database.map_err(|error| self.errors.push(format!("{origin}: {error}"))).ok()
    }
}
