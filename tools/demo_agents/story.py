"""The project of the demo, its requirement, and every answer of the scripted model."""

import json
from collections.abc import Callable
from dataclasses import dataclass
from typing import Literal

from .agent import REFUSED

RED_TEST = "test_a_total_is_whole_cents"
OLD_TEMPLATE = "receipt.txt"
TEST_COMMAND = "python3 -m unittest"
NOTE = "(This answer is scripted, and its cost is invented. No real model was asked.)"


def cart(total: str) -> str:
    return f'def total(prices):\n    """Returns the amount to pay, in cents."""\n    return {total}\n'


def tests(module: str, function: str, name: str, check: str) -> str:
    case = f"class Tests(unittest.TestCase):\n    def {name}(self):\n        self.{check}\n"
    return f"import unittest\n\nfrom {module} import {function}\n\n\n{case}"


FILES = {
    "README.md": "# Shop\n\nThe project of `make demo-agents`. All its pull requests come from a scripted model.\n",
    ".gitignore": "__pycache__/\n",
    "pyproject.toml": '[project]\nname = "shop"\nversion = "1.0"\n',
    "cart.py": cart("sum(prices)"),
    "test_cart.py": tests("cart", "total", RED_TEST, "assertIsInstance(total([999]), int)"),
    OLD_TEMPLATE: "Thank you for your order.\n",
    # `orc init` would install pytest, and the demo downloads no packages.
    ".orc/ci.yaml": f"""name: CI
strict: "0.4"
triggers: {{ push: {{}}, pullRequest: {{}} }}
steps:
  - id: test
    run: {TEST_COMMAND}
""",
}
REQUIREMENT = {
    "title": "Show the full price (scripted model, agent and reviewer)",
    "body": "Customers must see what they pay, with tax and shipping.",
}


@dataclass(frozen=True)
class Call:
    kind: Literal["read", "edit", "delete", "execute"]
    target: str
    text: str = ""


# A text ends a round. A script gets all that the model has received in its conversation.
Answers = list[Call | str]


@dataclass(frozen=True)
class Task:
    id: str
    title: str
    body: str
    script: Callable[[str], Answers]
    after: tuple[str, ...] = ()


def tax(received: str) -> Answers:
    """The first round runs only its own test, and breaks another. The fix follows only if `orc` has named that test."""
    first: Answers = [
        Call("read", "cart.py"),
        Call("edit", "cart.py", cart("sum(prices) * 1.2")),
        Call("edit", "test_tax.py", tests("cart", "total", "test_tax_is_added", "assertEqual(total([1000]), 1200)")),
        Call("execute", f"{TEST_COMMAND} test_tax"),
        f"The total includes 20 % tax. {NOTE}",
    ]
    fix: Answers = [
        Call("edit", "cart.py", cart("round(sum(prices) * 1.2)")),
        Call("execute", TEST_COMMAND),
        f"`{RED_TEST}` failed because the tax left a fraction of a cent. The total is now rounded. {NOTE}",
    ]
    return first + fix if RED_TEST in received else first


def shipping(_received: str) -> Answers:
    check = "assertEqual([shipping(4999), shipping(5000)], [490, 0])"
    return [
        Call("edit", "shipping.py", "def shipping(total):\n    return 0 if total >= 5000 else 490\n"),
        Call("edit", "test_shipping.py", tests("shipping", "shipping", "test_large_orders_ship_free", check)),
        Call("execute", TEST_COMMAND),
        f"Shipping costs $4.90, and is free from $50. {NOTE}",
    ]


def receipt(received: str) -> Answers:
    """Uses the code of both other tasks, and needs a permission."""
    code = """from cart import total
from shipping import shipping


def receipt(prices):
    cents = total(prices) + shipping(total(prices))
    return f"Thank you for your order. You pay ${cents / 100:.2f}."
"""
    check = 'assertIn("$16.90", receipt([1000]))'
    is_kept = REFUSED in received
    return [
        Call("edit", "receipt.py", code),
        Call("edit", "test_receipt.py", tests("receipt", "receipt", "test_the_full_price_is_shown", check)),
        Call("read" if is_kept else "delete", OLD_TEMPLATE),
        Call("execute", TEST_COMMAND),
        f"The receipt shows the full price. I have {'kept' if is_kept else 'deleted'} `{OLD_TEMPLATE}`. {NOTE}",
    ]


TASKS = [
    Task("tax", "Add tax to the total", "Add 20 % tax in `cart.total`.", tax),
    Task("shipping", "Calculate shipping", "Charge $4.90 for orders below $50.", shipping),
    Task("receipt", "Print the price", "Replace the fixed receipt by a function.", receipt, after=("tax", "shipping")),
]


def plan(_received: str) -> Answers:
    tasks = [{"id": task.id, "title": task.title, "body": task.body, "after": task.after} for task in TASKS]
    return [Call("read", "cart.py"), f"{NOTE}\n\n```json\n{json.dumps({'tasks': tasks}, indent=2)}\n```"]


def next_answer(first_prompt: str, received: str, turn: int) -> Call | str:
    # The prompt of a task also quotes the requirement, so the tasks come first.
    scripts = {task.body: task.script for task in TASKS} | {REQUIREMENT["body"]: plan}
    answers = next((script(received) for body, script in scripts.items() if body in first_prompt), [])
    return answers[turn] if turn < len(answers) else f"The script has no answer to this. {NOTE}"
