//! `synod operator` in a binary that was built without the operator.

/// The options of the operator. They are accepted and ignored, so that the error names the cause.
#[derive(clap::Args)]
pub(crate) struct Arguments {
    #[arg(hide = true, trailing_var_arg = true, allow_hyphen_values = true)]
    _arguments: Vec<String>,
}

/// Returns an error that says which binary has the operator.
pub(crate) fn run(_: Arguments) -> anyhow::Result<()> {
    anyhow::bail!("this binary has no operator: use the Synod image, or build with --features operator")
}
