//! Merges the sources of settings. If several sources set a key, the first of this list wins:
//! flags, environment, file, derived values, defaults.

use std::marker::PhantomData;
use std::path::Path;

use figment::value::Value;
use figment::{Figment, Metadata, Provider};

use super::explain::{explain, origin};
use super::source::{Defaults, File, Layer, Only, Source};
use super::{Process, Settings, read_text};
use crate::failure::Failure;

/// The merged settings of a process, not yet checked.
#[derive(Debug)]
pub(crate) struct Layers<P> {
    merged: Merged,
    process: PhantomData<P>,
}

/// The merged settings, with their types.
#[derive(Debug)]
pub(crate) struct Effective<P: Process> {
    /// The settings that the process's own crate defines.
    pub(crate) config: P::Config,
    /// The other settings in the same file.
    pub(crate) extra: P::Extra,
    merged: Merged,
}

/// The merged values of `Config` and `Extra`. They are kept apart because each type refuses the
/// keys of the other.
#[derive(Debug)]
struct Merged {
    /// The top-level keys of `Extra`.
    extra_keys: Vec<String>,
    config: Figment,
    extra: Figment,
    /// What the configuration file alone says.
    file: toml::Table,
}

impl Merged {
    fn new<P: Process>() -> Result<Self, Failure> {
        let (config, extra) = (
            Defaults(P::Config::default()),
            Defaults(P::Extra::default()),
        );
        let extra_keys = extra
            .data()
            .map_err(explain::<P>)?
            .into_values()
            .flatten()
            .map(|(key, _)| key)
            .collect();
        Ok(Self {
            extra_keys,
            file: toml::Table::new(),
            config: Figment::from(config),
            extra: Figment::from(extra),
        })
    }

    fn merge(mut self, layer: impl Provider + Clone) -> Self {
        let keys = &self.extra_keys;
        let is_extra = |key: &str| keys.iter().any(|known| known == key);
        self.config = self.config.merge(Only {
            provider: layer.clone(),
            keep: |key: &str| !is_extra(key),
        });
        self.extra = self.extra.merge(Only {
            provider: layer,
            keep: is_extra,
        });
        self
    }

    fn metadata(&self, path: &str) -> Option<&Metadata> {
        self.config
            .find_metadata(path)
            .or_else(|| self.extra.find_metadata(path))
    }
}

impl<P: Process> Layers<P> {
    /// Merges file, environment and flags over the defaults.
    ///
    /// # Errors
    ///
    /// The file cannot be read, or a value cannot be parsed.
    pub(crate) fn merge(settings: &Settings<P>) -> Result<Self, Failure> {
        let [environment, flags] = settings.layers()?;
        let mut merged = Merged::new::<P>()?;
        if let Some(path) = &settings.file {
            let text = read_text(path).map_err(|error| {
                Failure::usage(format!("cannot read the file {}: {error}", path.display()))
            })?;
            merged.file = parse(path, &text)?;
            merged = merged.merge(File(path, &text));
        }
        let merged = merged.merge(environment).merge(flags);
        Ok(Self {
            merged,
            process: PhantomData,
        })
    }

    /// Whether a flag, a variable or the file sets the key.
    pub(crate) fn is_set(&self, path: &str) -> bool {
        let own = [Source::Default.name(), Source::Derived.name()];
        self.merged
            .metadata(path)
            .is_some_and(|found| !own.contains(&&*found.name))
    }

    /// The value at `path`, if it is a `T`.
    pub(crate) fn value<T: serde::de::DeserializeOwned>(&self, path: &str) -> Option<T> {
        let Merged { config, extra, .. } = &self.merged;
        let value = config.extract_inner(path).ok();
        value.or_else(|| extra.extract_inner(path).ok())
    }

    /// Sets a key to a value that follows from other settings, unless the key is set.
    #[must_use]
    pub(crate) fn derive(mut self, path: &str, value: impl Into<Value>) -> Self {
        if !self.is_set(path) {
            let mut layer = Layer::new(Source::Derived);
            layer.set(path, value.into());
            self.merged = self.merged.merge(layer);
        }
        self
    }

    /// Converts the merged settings to their types.
    ///
    /// # Errors
    ///
    /// There is an unknown key, or a value of the wrong type. The message names the key and its
    /// source.
    pub(crate) fn extract(self) -> Result<Effective<P>, Failure> {
        let merged = self.merged;
        let config = merged.config.extract().map_err(explain::<P>)?;
        let extra = merged.extra.extract().map_err(explain::<P>)?;
        Ok(Effective {
            config,
            extra,
            merged,
        })
    }
}

impl<P: Process> Effective<P> {
    /// What the configuration file alone says.
    pub(crate) fn file(&self) -> &toml::Table {
        &self.merged.file
    }

    /// Whether the key is neither set nor derived.
    pub(crate) fn is_default(&self, path: &str) -> bool {
        self.merged
            .metadata(path)
            .is_none_or(|found| found.name == Source::Default.name())
    }

    /// The source of the value at `path`.
    pub(crate) fn source(&self, path: &str) -> String {
        match self.merged.metadata(path) {
            Some(metadata) => origin::<P>(metadata, path),
            None => Source::Default.to_string(),
        }
    }

    /// The error if the process refuses a setting. `reason` names the key. The message also has the
    /// source of the value, if the key is set.
    pub(crate) fn refusal(&self, reason: &str) -> Failure {
        let named = P::keys().filter(|key| reason.contains(key.path));
        let Some(key) = named.max_by_key(|key| key.path.len()) else {
            return Failure::usage(reason);
        };
        let source = self.source(key.path);
        let message = if source == Source::Default.name() {
            reason.to_owned()
        } else {
            format!("{reason} ({source})")
        };
        let (flag, variable) = (key.flag(), key.variable());
        Failure::usage(message).next(format!("set it with --{flag} or the variable {variable}"))
    }
}

/// Refuses a file that is not valid TOML. The error names the line, and does not quote it: it may have a password.
fn parse(path: &Path, text: &str) -> Result<toml::Table, Failure> {
    match toml::from_str::<toml::Table>(text) {
        Ok(table) => Ok(table),
        Err(error) => {
            let start = error.span().map_or(0, |span| span.start);
            let line = text
                .bytes()
                .take(start)
                .filter(|byte| *byte == b'\n')
                .count()
                + 1;
            let (path, why) = (path.display(), error.message());
            Err(Failure::usage(format!("file {path}, line {line}: {why}")))
        }
    }
}
