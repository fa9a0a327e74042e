//! The presets `development`, `production` and `testing`. Each preset changes some defaults. Files and flags
//! override a preset.

use std::time::Duration;

use orc_domain::ClusterConfig;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Preset {
    /// Checks health every 60 s and does not retry failed tasks.
    Development,
    /// Allows 50 concurrent runs and 200 concurrent tasks, checks health every 15 s, and enables backups.
    Production,
    /// Allows 5 concurrent runs and 10 concurrent tasks. The data folder defaults to a temporary folder.
    Testing,
    /// Leaves all defaults unchanged.
    #[default]
    None,
}

impl Preset {
    /// All presets and their names.
    pub const ALL: [(&'static str, Preset); 3] = [
        ("development", Preset::Development),
        ("production", Preset::Production),
        ("testing", Preset::Testing),
    ];

    pub fn of(word: &str) -> Option<Preset> {
        Self::ALL.iter().find(|(name, _)| *name == word).map(|(_, preset)| *preset)
    }

    /// Returns the default cluster settings with the preset applied.
    pub fn cluster(self) -> ClusterConfig {
        let mut config = ClusterConfig::default();
        match self {
            Preset::Development => {
                config.switches.recovery = false;
                config.health_interval = Duration::from_secs(60);
            }
            Preset::Production => {
                config.runs_active_max = 50;
                config.tasks_running_max = 200;
                config.health_interval = Duration::from_secs(15);
                config.switches.backups = true;
            }
            Preset::Testing => {
                config.runs_active_max = 5;
                config.tasks_running_max = 10;
            }
            Preset::None => {}
        }
        config
    }
}
