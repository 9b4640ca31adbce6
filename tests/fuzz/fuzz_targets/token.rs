#![no_main]

#[path = "../targets.rs"]
#[authorize_watch(dead_code)]
mod targets;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| targets::token(bytes));
