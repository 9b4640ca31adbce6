//! The output of an audit device. All calls block, so never make them on the async runtime.

use std::io;

use super::{collector::CollectorSink, file::FileSink};
use crate::config::AuditDevice;

/// A device's target, opened on demand.
pub(super) enum Sink {
    File(FileSink),
    Collector(Box<CollectorSink>),
}

impl Sink {
    pub(super) fn new(device: &AuditDevice) -> Self {
        match &device.collector {
            Some(config) => Self::Collector(Box::new(CollectorSink::new(config, &device.prefix))),
            None => Self::File(FileSink::new(device.file.clone())),
        }
    }

    /// Opens the target, unless it is already open.
    pub(super) fn open(&mut self) -> io::Result<()> {
        match self {
            Self::File(file) => file.open(),
            Self::Collector(collector) => collector.write(&[]),
        }
    }

    /// Writes complete lines. After an error, some of them may have been written.
    pub(super) fn write(&mut self, lines: &[u8]) -> io::Result<()> {
        match self {
            Self::File(file) => file.write(lines),
            Self::Collector(collector) => collector.write(lines),
        }
    }

    pub(super) fn is_collector(&self) -> bool {
        matches!(self, Self::Collector(_))
    }

    /// Returns whether the records of several requests should share a write.
    pub(super) fn accepts_batches(&self) -> bool {
        match self {
            Self::File(_) => true,
            Self::Collector(collector) => collector.accepts_batches(),
        }
    }

    /// Returns whether a connection was found broken since the last call, so that records of
    /// successful writes may be lost.
    pub(super) fn take_loss(&mut self) -> bool {
        match self {
            Self::File(_) => false,
            Self::Collector(collector) => collector.take_loss(),
        }
    }
}
