//! Prints the nodes' logs on request. It creates no hash map and reads no clock, so that enabling it
//! does not change a run.

use std::fmt::{Debug, Write as _};

use tracing::{
    Event, Level, Metadata, Subscriber,
    field::Field,
    level_filters::LevelFilter,
    span::{Attributes, Id, Record},
};

use crate::{machine, world::try_world};

pub fn install(level: Option<Level>) {
    if let Some(level) = level {
        // Nothing else installs a subscriber.
        let _ = tracing::subscriber::set_global_default(Printer(level));
    }
}

struct Printer(Level);

impl Subscriber for Printer {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        let target = metadata.target();
        // openraft logs each entry at the info level, and RocksDB its options as warnings.
        let is_wanted = target.starts_with("tenure")
            || *metadata.level() <= Level::WARN && target != "rocksdb"
            || target.starts_with("openraft") && self.0 > Level::DEBUG;
        metadata.is_event() && is_wanted && *metadata.level() <= self.0
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(self.0.into())
    }

    fn event(&self, event: &Event<'_>) {
        let Some(world) = try_world() else { return };
        let node = machine::name(world.running.get());
        let mut line = format!("{node} {}", event.metadata().level());
        event.record(&mut |field: &Field, value: &dyn Debug| {
            let _ = match field.name() {
                "message" => write!(line, " {value:?}"),
                name => write!(line, " {name}={value:?}"),
            };
        });
        world.print(&line);
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}
