//! Tests of `synod-proto`. As unit tests, they would compile its generated code a second time.

mod corked;
mod crypto;
mod errors;
mod requests;
mod top;
