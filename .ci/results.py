"""Collects the result of each suite, and prints the table at the end of a run."""

from dataclasses import dataclass

from passes import Passes
from sizes import Size

NOT_RUN = "did not run"


@dataclass(frozen=True)
class Result:
    seconds: int | None = None
    # Completes a sentence that begins with the name of the suite. Only a suite that has passed has none.
    fault: str | None = NOT_RUN
    remark: str = ""


class Results:
    """A suite counts as not run until its result is added, or `passes` has it."""

    def __init__(self, sizes: dict[str, Size], passes: Passes | None) -> None:
        self.sizes, self.passes = sizes, passes
        self.by_suite = dict.fromkeys(sizes, Result())
        for suite, seconds in passes.seconds.items() if passes else ():
            self.by_suite[suite] = Result(seconds, None, "in an earlier run on the same files")

    def has_passed(self, suite: str) -> bool:
        return not self.by_suite[suite].fault

    def add(self, suite: str, result: Result) -> None:
        self.by_suite[suite] = result
        print(f"CI: {suite} {result.fault or 'passed'} ({result.seconds or 0} s)", flush=True)
        if self.passes and not result.fault:
            self.passes.add(suite, result.seconds or 0)

    def errors(self) -> list[str]:
        return [f"{suite} {result.fault}" for suite, result in sorted(self.by_suite.items()) if result.fault]

    def table(self) -> str:
        rows = [("suite", "size", "seconds", "result")]
        for suite, result in sorted(self.by_suite.items()):
            size = self.sizes[suite].text if suite in self.sizes else "unknown"
            verdict = "FAILED" if result.fault else "passed"
            if result.seconds is None:
                rows.append((suite, size, "", NOT_RUN.upper()))
            else:
                rows.append((suite, size, str(result.seconds), f"{verdict} {result.remark}".strip()))
        suite_width, size_width = (max(len(row[column]) for row in rows) for column in (0, 1))
        return "\n".join(f"{row[0]:{suite_width}}  {row[1]:{size_width}}  {row[2]:>7}  {row[3]}" for row in rows)
