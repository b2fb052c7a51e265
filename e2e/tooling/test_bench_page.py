"""The benchmark page and the README's chart."""
import xml.etree.ElementTree

import pytest

import page
import results


def test_the_page_and_the_chart_show_the_recorded_results():
    measured = results.read()
    rows = page.comparisons(measured, page.JOBS)
    text, chart = ((page.DOCS / name).read_text(encoding="utf-8") for name in ("benchmarks.md", "benchmarks.svg"))
    assert (text, chart) == (page.update(text, measured), page.draw(rows)), "run python3 bench/page.py"
    assert len(xml.etree.ElementTree.fromstring(chart).findall("*[@stroke-width]")) == len(page.JOBS)


@pytest.mark.parametrize(("larder", "baseline", "low", "high", "tool", "verdict"), [
    ("257 MB/s", "JuiceFS-fast 323, rclone 153", "0.7", "0.9", "JuiceFS-fast", "0.8×"),
    ("151 MB/s", "GeeseFS 177, rclone 151", "0.7", "1.6", "GeeseFS", "0.85×, within the noise"),
    ("5.39 s", "JuiceFS 4.54", "0.76", "0.84", "JuiceFS", "0.84×"),
    ("122 calls/s", "rclone 1", "100", "130", "rclone", "120×"),
    ("200 files/s", "GeeseFS 100, JuiceFS 800", "1.9", "2.1", "JuiceFS", "0.25×"),
    ("2 s", "JuiceFS 8, GeeseFS 2.1", "3.5", "4.5", "GeeseFS", "1.1×, within the noise")])
def test_a_ratio_is_that_of_the_medians_beside_the_best_tool(larder, baseline, low, high, tool, verdict):
    found = page.compare(results.Result("", "", larder=larder, baseline=baseline, low=low, high=high))
    assert (found.tool, found.verdict) == (tool, verdict)


def test_results_keep_any_text(tmp_path):
    written = {"a": results.Result("a", 'one, "two"\nthree', notes="µ")}
    results.write(written, tmp_path / "results.csv")
    assert results.read(tmp_path / "results.csv") == written
