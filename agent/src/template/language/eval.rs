//! Executes a parsed template. The `gotmpl` crate's executor is not used, because its values cannot
//! express what Vault Agent's templates rely on: numbers that are also strings, maps that functions
//! modify, structs and methods. Errors contain line numbers and type names, but never values.

use std::sync::Arc;

use gotmpl::parse::{BranchNode, CommandNode, Expr, ListNode, Node, Number, PipeNode, SmolStr};

use super::absence::AcceptedNil;
use super::functions;
use super::options::MissingKeys;
use super::pass::RenderPass;
use super::value::Value;
use crate::limits::{TEMPLATE_DEPTH_MAX, TEMPLATE_ITERATIONS_MAX, TEMPLATE_OUTPUT_BYTES_MAX};

/// How execution continues after a node.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Flow {
    Next,
    Break,
    Continue,
}

struct Evaluator<'a> {
    pass: &'a RenderPass<'a>,
    /// The variables in scope, innermost last.
    variables: Vec<(SmolStr, Value)>,
    output: String,
}

/// Renders the template that is defined as `name`.
pub(super) fn execute(pass: &RenderPass<'_>, name: &str, data: &Value) -> Result<String, String> {
    let body = pass
        .bodies
        .get(name)
        .ok_or_else(|| format!("template {name:?} is not defined"))?;
    let mut evaluator = Evaluator {
        pass,
        variables: vec![("$".into(), data.clone())],
        output: String::new(),
    };
    evaluator.count_iteration()?;
    evaluator.block(body, data)?;
    Ok(evaluator.output)
}

impl Evaluator<'_> {
    /// Enters a block or parentheses, and returns the previous depth. The limit protects the stack.
    fn descend(&self) -> Result<usize, String> {
        let depth = self.pass.depth.get();
        if depth >= TEMPLATE_DEPTH_MAX {
            return Err(format!(
                "exceeded the maximum nesting depth of {TEMPLATE_DEPTH_MAX}"
            ));
        }
        self.pass.depth.set(depth + 1);
        Ok(depth)
    }

    fn parenthesized(&mut self, pipe: &PipeNode, dot: &Value) -> Result<Value, String> {
        let depth = self.descend()?;
        let value = self.pipeline(pipe, dot)?;
        self.pass.depth.set(depth);
        Ok(value)
    }

    fn block(&mut self, list: &ListNode, dot: &Value) -> Result<Flow, String> {
        let depth = self.descend()?;
        let scope = self.variables.len();
        let mut flow = Flow::Next;
        for node in &list.nodes {
            flow = self.node(node, dot)?;
            if flow != Flow::Next {
                break;
            }
        }
        self.variables.truncate(scope);
        self.pass.depth.set(depth);
        Ok(flow)
    }

    fn node(&mut self, node: &Node, dot: &Value) -> Result<Flow, String> {
        match node {
            Node::Text(text) => self.write(&text.text)?,
            Node::Action(action) => {
                let value = self.pipeline(&action.pipe, dot)?;
                if action.pipe.decl.is_empty() {
                    self.print(&value)?;
                }
            }
            Node::If(branch) => return self.branch(branch, dot, false),
            Node::With(branch) => return self.branch(branch, dot, true),
            Node::Range(branch) => return self.range(branch, dot),
            Node::Template(call) => {
                self.pass.line.set(call.pos.line);
                let data = match &call.pipe {
                    Some(pipe) => self.pipeline(pipe, dot)?,
                    None => Value::NULL,
                };
                self.write(&execute(self.pass, &call.name, &data)?)?;
            }
            Node::List(list) => return self.block(list, dot),
            Node::Define(_) => {}
            Node::Break(_) => return Ok(Flow::Break),
            Node::Continue(_) => return Ok(Flow::Continue),
        }

        Ok(Flow::Next)
    }

    fn print(&mut self, value: &Value) -> Result<(), String> {
        value.check_size()?;
        self.pass.record_printed(value, AcceptedNil::Neither);
        match value {
            Value::Nil(_) => self.write("<no value>"),
            value => self.write(&value.to_string()),
        }
    }

    fn write(&mut self, text: &str) -> Result<(), String> {
        if self.output.len() + text.len() > TEMPLATE_OUTPUT_BYTES_MAX {
            return Err(format!(
                "the output exceeds the limit of {TEMPLATE_OUTPUT_BYTES_MAX} bytes"
            ));
        }
        self.output.push_str(text);
        Ok(())
    }

    /// Executes `if`, or `with` if `sets_dot` is true.
    fn branch(&mut self, branch: &BranchNode, dot: &Value, sets_dot: bool) -> Result<Flow, String> {
        let scope = self.variables.len();
        let is_test = !sets_dot && branch.pipe.decl.is_empty();
        let value = self.pipeline_or_test(&branch.pipe, dot, is_test)?;
        let flow = match (value.is_truthy(), &branch.else_body) {
            (true, _) => self.block(&branch.body, if sets_dot { &value } else { dot })?,
            (false, Some(body)) => self.block(body, dot)?,
            (false, None) => Flow::Next,
        };
        self.variables.truncate(scope);
        Ok(flow)
    }

    fn range(&mut self, branch: &BranchNode, dot: &Value) -> Result<Flow, String> {
        let scope = self.variables.len();
        let collection = self.pipeline(&branch.pipe, dot)?;
        let collection = collection.to_numeric().unwrap_or(collection);
        let entries = match &collection {
            Value::Map(map) => map.entries(),
            _ => Arc::default(),
        };

        let items: Box<dyn Iterator<Item = (Value, Value)> + '_> = match &collection {
            Value::List(list) => Box::new((0..).map(Value::Int).zip(list.iter().cloned())),
            Value::Int(count) => Box::new((0..*count).map(|at| (Value::Int(at), Value::Int(at)))),
            Value::Map(_) | Value::Nil(_) => {
                Box::new(entries.iter().map(|(key, item)| {
                    (Value::String(Arc::clone(key)), item.clone().with_key(key))
                }))
            }
            other => {
                return Err(format!(
                    "range cannot iterate over type {}",
                    other.type_name()
                ));
            }
        };

        let mut else_body = branch.else_body.as_ref();
        for (key, item) in items {
            else_body = None;
            self.count_iteration()?;

            // A single variable receives the item; two receive the key and the item.
            for (name, value) in branch.pipe.decl.iter().rev().zip([item.clone(), key]) {
                *self.variable(name)? = value;
            }
            if self.block(&branch.body, &item)? == Flow::Break {
                break;
            }
        }

        let flow = else_body.map_or(Ok(Flow::Next), |body| self.block(body, dot))?;
        self.variables.truncate(scope);
        Ok(flow)
    }

    fn count_iteration(&self) -> Result<(), String> {
        self.pass.iterations.set(self.pass.iterations.get() + 1);
        if self.pass.iterations.get() <= TEMPLATE_ITERATIONS_MAX {
            Ok(())
        } else {
            Err(format!(
                "exceeded the limit of {TEMPLATE_ITERATIONS_MAX} iterations"
            ))
        }
    }

    fn variable(&mut self, name: &str) -> Result<&mut Value, String> {
        self.variables
            .iter_mut()
            .rfind(|(declared, _)| declared.as_str() == name)
            .map(|(_, value)| value)
            .ok_or_else(|| format!("undefined variable {name}"))
    }

    fn pipeline(&mut self, pipe: &PipeNode, dot: &Value) -> Result<Value, String> {
        self.pipeline_or_test(pipe, dot, false)
    }

    /// Evaluates a pipeline. A missing value that it converts does not count as printed if `is_test`
    /// is true, or if the result is a boolean.
    fn pipeline_or_test(
        &mut self,
        pipe: &PipeNode,
        dot: &Value,
        is_test: bool,
    ) -> Result<Value, String> {
        let printed_before = self.pass.printed_absence.borrow().clone();
        let mut piped = None;
        for command in &pipe.commands {
            piped = Some(self.command(command, dot, piped)?);
        }
        let value = piped.unwrap_or(Value::NULL);
        if is_test || matches!(value, Value::Bool(_)) {
            self.pass.printed_absence.replace(printed_before);
        }

        for name in &pipe.decl {
            if pipe.is_assign {
                *self.variable(name)? = value.clone();
            } else {
                self.variables.push((name.clone(), value.clone()))
            }
        }
        Ok(value)
    }

    fn command(
        &mut self,
        command: &CommandNode,
        dot: &Value,
        piped: Option<Value>,
    ) -> Result<Value, String> {
        let (first, rest) = command.args.split_first().ok_or("empty command")?;
        let stops_at = match first {
            Expr::Identifier(_, name) if name == "and" => Some(false),
            Expr::Identifier(_, name) if name == "or" => Some(true),
            _ => None,
        };
        let mut arguments = Vec::new();
        for expr in rest {
            let value = self.expression(expr, dot, &[])?;
            if stops_at == Some(value.is_truthy()) {
                return Ok(value);
            }
            arguments.push(value);
        }
        arguments.extend(piped);
        let value = self.expression(first, dot, &arguments)?;

        // A computed key may be a secret, so errors name only a literal one.
        Ok(match (first, rest.last()) {
            (Expr::Identifier(_, name), Some(Expr::String(_, key))) if name == "index" => {
                value.with_key(key)
            }
            _ => value,
        })
    }

    fn expression(
        &mut self,
        expr: &Expr,
        dot: &Value,
        arguments: &[Value],
    ) -> Result<Value, String> {
        self.pass.line.set(expr.pos().line);
        let (receiver, fields): (Value, &[SmolStr]) = match expr {
            Expr::Identifier(_, name) => return self.call(name, arguments),
            Expr::Field(_, fields) => (dot.clone(), fields),
            Expr::Variable(_, name, fields) => (self.variable(name)?.clone(), fields),
            Expr::Chain(_, inner, fields) => (self.expression(inner, dot, &[])?, fields),
            Expr::Pipe(_, pipe) => (self.parenthesized(pipe, dot)?, &[]),
            Expr::Dot(_) => (dot.clone(), &[]),
            Expr::String(_, text) => (Value::String(Arc::clone(text)), &[]),
            Expr::Number(_, Number::Int(number)) => (Value::Int(*number), &[]),
            Expr::Number(_, Number::Uint(number)) => (Value::Uint(*number), &[]),
            Expr::Number(_, Number::Float(number)) => (Value::Float(*number), &[]),
            Expr::Bool(_, value) => (Value::Bool(*value), &[]),
            Expr::Nil(_) => (Value::NULL, &[]),
        };

        let Some((last, path)) = fields.split_last() else {
            return match arguments {
                [] => Ok(receiver),
                _ => Err("cannot pass arguments to a value that is not a function".to_owned()),
            };
        };

        // As in Go, a chain that starts at a missing value is missing too, but a missing value in
        // the middle of a chain is an error. A secret that is not fetched yet is the former case.
        if matches!(receiver, Value::Nil(_)) && !self.rejects_missing_keys() {
            return Ok(receiver);
        }

        let receiver = path
            .iter()
            .try_fold(receiver, |value, name| self.field(value, name, &[]))?;
        self.field(receiver, last, arguments)
    }

    fn rejects_missing_keys(&self) -> bool {
        self.pass.options.missing_keys == MissingKeys::Rejected
    }

    /// Reads a field or calls a method.
    fn field(&self, receiver: Value, name: &str, arguments: &[Value]) -> Result<Value, String> {
        if let Some(method) = functions::find_method(&receiver, name) {
            let arguments = [&[receiver][..], arguments].concat();
            let result = method.call(self.pass, &arguments);
            return result.map_err(|problem| format!("{name}: {problem}"));
        }
        match (receiver.field(name), &receiver) {
            _ if !arguments.is_empty() => Err(format!("{name} is not a method but has arguments")),
            (Some(value), _) => Ok(value.with_key(name)),
            (None, Value::Map(_)) if self.rejects_missing_keys() => {
                Err(format!("map has no entry for key: {name}"))
            }
            (None, Value::Map(map)) => Ok(map.zero_value().with_key(name)),
            (None, Value::Nil(absence)) => Err(format!("cannot read field {name}: {absence}")),
            (None, other) => Err(format!("type {} has no field {name}", other.type_name())),
        }
    }

    fn call(&self, name: &str, arguments: &[Value]) -> Result<Value, String> {
        let function = functions::find(name);
        let function = function.ok_or_else(|| format!("function {name:?} is not defined"))?;
        let result = function.call(self.pass, arguments);
        // A recursive `executeTemplate` would repeat its name for each level.
        result.map_err(|problem| {
            if problem.starts_with(&format!("{name}: ")) {
                problem
            } else {
                format!("{name}: {problem}")
            }
        })
    }
}
