//! Lists the cases that are one change simpler than a given case.

use super::case::{Case, Conflict, Form, Interruption, Node, Scenario};

impl Case {
    /// The largest changes come first. No sequence of changes leads back to an earlier case.
    pub fn simpler(&self) -> Vec<Case> {
        let mut cases = vec![
            Case { scenario: Scenario::Alone, ..self.clone() },
            Case { interruption: Interruption::Nothing, ..self.clone() },
            Case { conflict: Conflict::Queue, ..self.clone() },
        ];
        cases.extend(simpler(&self.root).into_iter().map(|root| Case { root, ..self.clone() }));
        cases.into_iter().map(Case::made_valid).filter(|case| case != self).collect()
    }
}

fn simpler(node: &Node) -> Vec<Node> {
    let mut nodes = Vec::new();
    for (index, child) in node.children.iter().enumerate() {
        let plain = if child.form.has_steps() { Form::Block } else { Form::Passes };
        let mut replacements =
            vec![Vec::new(), child.children.clone(), vec![Node { form: plain, ..child.clone() }]];
        replacements.dedup();
        replacements.extend(simpler(child).into_iter().map(|child| vec![child]));
        for replacement in replacements {
            let children = [&node.children[..index], &replacement, &node.children[index + 1..]].concat();
            nodes.push(Node { children, ..node.clone() });
        }
    }
    nodes.retain(|node| !node.children.is_empty());
    for field in &node.fields {
        let mut without = node.clone();
        without.fields.remove(field);
        nodes.push(without);
    }
    nodes
}
