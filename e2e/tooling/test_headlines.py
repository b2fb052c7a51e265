"""The README's chart."""
import xml.etree.ElementTree

import headlines
import page


def test_the_chart_shows_the_recorded_results():
    chart = (headlines.DOCS / "benchmarks.svg").read_text(encoding="utf-8")
    benchmarks = (headlines.DOCS / "benchmarks.md").read_text(encoding="utf-8")
    assert chart == headlines.draw(benchmarks), "run python3 bench/headlines.py"
    bars = xml.etree.ElementTree.fromstring(chart).findall("*[@stroke-width]")
    assert len(bars) == len(headlines.ROWS.keys() & page.read(benchmarks).rows.keys())
