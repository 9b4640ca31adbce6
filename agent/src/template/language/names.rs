//! Validates function names at parse time, and rewrites `scratch` method calls to function calls.

use gotmpl::parse::{Expr, ListNode, Node, PipeNode};
use tenure_core::token::matches_glob;

use super::functions::{self, UNSUPPORTED};

/// A line number and an error message.
type Problem = (usize, String);

pub(super) fn check(body: &mut ListNode, denied: &[String]) -> Result<(), Problem> {
    for node in &mut body.nodes {
        match node {
            Node::List(list) => check(list, denied)?,
            Node::Action(action) => check_pipeline(&mut action.pipe, denied)?,
            Node::If(branch) | Node::Range(branch) | Node::With(branch) => {
                check_pipeline(&mut branch.pipe, denied)?;
                check(&mut branch.body, denied)?;
                if let Some(other) = &mut branch.else_body {
                    check(other, denied)?;
                }
            }
            Node::Template(call) => {
                if let Some(data) = &mut call.pipe {
                    check_pipeline(data, denied)?;
                }
            }
            Node::Define(define) => check(&mut define.body, denied)?,
            Node::Text(_) | Node::Break(_) | Node::Continue(_) => {}
        }
    }

    Ok(())
}

fn check_pipeline(pipe: &mut PipeNode, denied: &[String]) -> Result<(), Problem> {
    let mut expressions = pipe
        .commands
        .iter_mut()
        .flat_map(|command| &mut command.args);
    expressions.try_for_each(|expr| check_expression(expr, denied))
}

fn check_expression(expr: &mut Expr, denied: &[String]) -> Result<(), Problem> {
    if let Expr::Chain(at, inner, fields) = expr
        && let Expr::Identifier(_, name) = inner.as_ref()
        && name == "scratch"
        && let [method] = fields.as_slice()
    {
        *expr = Expr::Identifier(*at, format!("scratch.{method}").into());
    }
    match expr {
        Expr::Pipe(_, inner) => check_pipeline(inner, denied),
        Expr::Chain(_, inner, _) => check_expression(inner, denied),
        Expr::Identifier(at, name) => {
            check_function(name, denied).map_err(|problem| (at.line, problem))
        }
        _ => Ok(()),
    }
}

fn check_function(name: &str, denied: &[String]) -> Result<(), String> {
    let family = name.split('.').next().unwrap_or(name);
    if denied.iter().any(|denied| matches_glob(denied, family)) {
        return Err(format!(
            "function {family:?} is denied by function_denylist"
        ));
    }
    if functions::find(name).is_some() {
        return Ok(());
    }
    let unsupported = UNSUPPORTED.iter().find(|(names, _)| names.contains(&name));
    match unsupported {
        Some((_, reason)) => Err(format!("function {name:?} is not supported: {reason}")),
        None => Err(format!("function {name:?} is not defined")),
    }
}
