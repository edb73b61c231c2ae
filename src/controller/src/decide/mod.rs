//! The decisions that the operator, `synod dev` and the commands for plain machines share, as pure functions.
//! These hosts observe, store and execute.

pub mod bootstrap;
mod first_level;
pub mod limits;
pub mod predecessor;
pub mod rotation;
pub mod stalls;
pub mod status;
pub mod usage;
pub mod verification;
