//! Records where each request's time went, as a metric, a log line if it was slow, and a trace.
//!
//! The pipeline writes a request's stages to its [`Timeline`]. Dropping that reports them to the
//! [`Tracer`], which queues some requests for the [`Collector`]. Nothing here receives a path, a
//! name, a token or an error message, and no request waits for the collector.

mod collector;
mod exporter;
mod spans;
#[cfg(test)]
mod tests;
mod timeline;
mod trace_context;
mod tracer;

pub use self::{
    collector::Collector,
    timeline::{Stage, Timeline},
    trace_context::{TRACEPARENT, TraceContext},
    tracer::Tracer,
};
