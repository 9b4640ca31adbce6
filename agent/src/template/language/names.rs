//! Validates function names at parse time, and rewrites `scratch` method calls to function calls.

use gotmpl::parse::{Expr, ListNode, Node, PipeNode};

use super::functions::{self, REFUSED};

/// The built-in functions of Go's text/template.
const OF_GO: &[&str] = &[
    "and", "call", "eq", "ge", "gt", "html", "index", "js", "le", "len", "lt", "ne", "not", "or",
    "print", "printf", "println", "slice", "urlquery",
];

/// A line number and an error message.
type Problem = (usize, String);

pub(super) fn check(body: &mut ListNode, denied: &[String]) -> Result<(), Problem> {
    for node in &mut body.nodes {
        match node {
            Node::List(list) => check(list, denied)?,
            Node::Action(action) => pipe(&mut action.pipe, denied)?,
            Node::If(branch) | Node::Range(branch) | Node::With(branch) => {
                pipe(&mut branch.pipe, denied)?;
                check(&mut branch.body, denied)?;
                if let Some(other) = &mut branch.else_body {
                    check(other, denied)?;
                }
            }
            Node::Template(call) => {
                if let Some(data) = &mut call.pipe {
                    pipe(data, denied)?;
                }
            }
            Node::Define(define) => check(&mut define.body, denied)?,
            Node::Text(_) | Node::Break(_) | Node::Continue(_) => {}
        }
    }
    Ok(())
}

fn pipe(pipe: &mut PipeNode, denied: &[String]) -> Result<(), Problem> {
    let mut expressions = pipe
        .commands
        .iter_mut()
        .flat_map(|command| &mut command.args);
    expressions.try_for_each(|one| expression(one, denied))
}

fn expression(one: &mut Expr, denied: &[String]) -> Result<(), Problem> {
    if let Expr::Chain(at, inner, fields) = one
        && let Expr::Identifier(_, name) = inner.as_ref()
        && name == "scratch"
        && let [method] = fields.as_slice()
    {
        *one = Expr::Identifier(*at, format!("scratch.{method}").into());
    }
    match one {
        Expr::Pipe(_, inner) => pipe(inner, denied),
        Expr::Chain(_, inner, _) => expression(inner, denied),
        Expr::Identifier(at, name) => is_there(name, denied).map_err(|problem| (at.line, problem)),
        _ => Ok(()),
    }
}

fn is_there(name: &str, denied: &[String]) -> Result<(), String> {
    let family = name.split('.').next().unwrap_or(name);
    if denied.iter().any(|denied| denied == family) {
        return Err(format!(
            "function {family:?} is denied by function_denylist"
        ));
    }
    if OF_GO.contains(&name) || functions::all().any(|function| function.name == name) {
        return Ok(());
    }
    let refused = REFUSED.iter().find(|(names, _)| names.contains(&name));
    match refused {
        Some((_, why)) => Err(format!("function {name:?} is not supported: {why}")),
        None => Err(format!("function {name:?} is not defined")),
    }
}
