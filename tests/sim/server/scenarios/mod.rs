//! Tests of whole servers that wait for time to pass, or that measure it.

mod timing;
