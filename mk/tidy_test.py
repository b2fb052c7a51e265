#!/usr/bin/env python3
"""Each check of tidy.py finds the mistake it is for, and finds nothing in a tree without one."""
import os
import subprocess
import sys
import tempfile
import unittest

sys.path.insert(0, os.path.dirname(os.path.abspath(__file__)))
sys.dont_write_bytecode = True

import tidy  # noqa: E402
import tidy_tools  # noqa: E402

GOOD_HEADER = """#ifndef COMMON_BASE_A_H
#define COMMON_BASE_A_H

/* Says one. */
int a(void);

#endif
"""
GOOD = {"common/base/a.h": GOOD_HEADER, "common/base/a.c": '#include "common/base/a.h"\n', "common/base/a_test.c": "\n",
        "docs/design/a.md": "# a\n"}
LONG = "int f(int x)\n{\n" + "\tx++;\n" * 80 + "\treturn x;\n}\n"

# The file, its text, and words of the one line that must come.
MISTAKES = [
    ("common/base/b.c", '#include "cache-node/cache/cache.h"\n', "common includes cache-node/cache/cache.h"),
    ("common/base/b.c", '#include "common/source/source.h"\n', "common/base knows only itself"),
    ("common/base/b.c", '#include "b.h"\n', "name the path from the top"),
    ("common/base/b.c", "#include <curl/curl.h>\n", "includes <curl/curl.h>"),
    ("common/base/b.c", "#include <grpc/grpc.h>\n", "only common/rpc/* know it"),
    ("common/base/hash.c", "#include <unistd.h>\n", "a core or codec includes unistd.h"),
    ("common/base/hash.c", "int f(void)\n{\n\treturn clock_mono_ns();\n}\n", "a core or codec calls clock_mono_ns()"),
    ("csi-driver/mounter/b.c", '#include "common/source/source.h"\n', "the mounter includes common/source/source.h"),
    ("common/base/b.c", "void f(char *a)\n{\n\tstrcpy(a, a);\n}\n", "calls strcpy()"),
    ("common/base/b.c", "void f(void *a)\n{\n\tfree(a);\n}\n", "calls free(); mem_*"),
    ("common/base/b.c", "void f(void)\n{\n\texit(1);\n}\n", "calls exit()"),
    ("common/base/b.c", "void f(void)\n{\n\tpthread_create(&t, NULL, run, NULL);\n}\n", "run it as a task"),
    ("common/base/b.c", "void f(void)\n{\n\tsem_timedwait(&s, &t);\n}\n", "monotonic clock"),
    ("common/base/b.c", "/* x = y + 1; */\n", "a comment that is code"),
    ("common/base/b.c", "// f(x);\n", "a comment that is code"),
    ("common/base/b.c", LONG, "f() has 84 lines"),
    ("common/base/b.c", "\n" * 1200, "1200 lines"),
    ("common/base/b.c", "/* " + "FIX" + "ME later */\n", "leaves FIX" + "ME"),
    ("common/base/b.c", "/* see /" + "work/notes */\n", "no path or host of one machine"),
    ("common/base/b.c", "int x; \n", "blanks at the end"),
    ("common/base/b.c", "int x;", "no newline"),
    ("common/base/b.c", "/* " + "x" * 140 + " */\n", "columns"),
    ("common/base/b.h", GOOD_HEADER, "the include guard is not named after the path"),
    ("common/base/a.h", GOOD_HEADER.replace("/* Says one. */\n", ""), "a() is not documented"),
    ("common/new/b.c", "int x;\n", "no test beside the code"),
    ("docs/formats/b.md", "# b\n", "no file names this page"),
    ("docs/b.md", "[c](c.md)\n", "broken link to docs/c.md"),
    ("docs/b.md", "# A b\n[good](#a-b) [bad](b.md#c)\n", "has no heading #c"),
    ("docs/b.md", "[why](design/a.md)\n", "a user's page needs docs/design/a.md"),
    ("docs/semantics.md", "### A promise\n", "no test names this promise"),
    ("mk/b.sh", "# See docs/c.md.\n", "broken link to docs/c.md"),
    ("common/base/b_fuzz.c", "int x;\n", "no corpus"),
    ("common/namespace/records/b.c", '#include "common/namespace/tree/tree.h"\n', "only lower parts of the namespace"),
    ("common/namespace/tree/b.c", '#include "common/namespace/changes/private.h"\n', "includes the private header"),
    ("common/namespace/tree/b.c", "void f(NsChange *c)\n{\n\tc->lost = true;\n}\n", "modifies a Change"),
    ("common/namespace/tree/b.c", "void f(void)\n{\n\tinode_delete(t, n);\n}\n", "call inode_release()"),
    ("common/namespace/tree/b.c", "bool x = t->format >= 3;\n", "compares the number of a format"),
]


def findings(files):
    with tempfile.TemporaryDirectory() as folder:
        for path, text in files.items():
            os.makedirs(os.path.join(folder, os.path.dirname(path)), exist_ok=True)
            with open(os.path.join(folder, path), "w", encoding="utf-8") as f:
                f.write(text)
        subprocess.run(["git", "init", "-q", folder], check=True)
        before = os.getcwd()
        os.chdir(folder)
        try:
            found = tidy.Findings()
            notes = tidy.check_tree(tidy.tree_files(), found)
        finally:
            os.chdir(before)
        return notes + [f"{path}:{line}: {words}" for path, line, words in sorted(found.lines)]


class Tidy(unittest.TestCase):
    def test_a_good_tree_has_no_finding(self):
        self.assertEqual(findings(GOOD), [])

    def test_each_mistake_is_found(self):
        for path, text, words in MISTAKES:
            with self.subTest(words):
                lines = findings({**GOOD, path: text})
                self.assertTrue(any(words in line and line.startswith(os.path.dirname(path)) for line in lines), lines)

    def test_calls_upward_and_cycles_are_found_without_an_include(self):
        def calls(own, other):
            return f"int {own}(void)\n{{\n\treturn {other}();\n}}\n"

        for low, high, words in (("write/staging/a.c", "write/upload/b.c", "uses high_one() of the higher"),
                                 ("storage/a.c", "job/b.c", "uses high_one() of the higher"),
                                 ("datasets/versions/a.c", "datasets/versions/b.c", "is in a cycle with")):
            with self.subTest(low):
                files = {f"cache-node/{low}": calls("low_one", "high_one"), f"cache-node/{high}": calls("high_one", "low_one")}
                lines = [line for line in findings({**GOOD, **files}) if "no test beside" not in line]
                self.assertTrue(len(lines) == 1 and words in lines[0] and lines[0].startswith(f"cache-node/{low}"), lines)

    def test_words_in_strings_and_comments_are_no_calls(self):
        text = '/* never call free(p) */\nconst char *s = "free(p)";\n'
        self.assertEqual(findings({**GOOD, "common/base/b.c": text}), [])

    def test_a_flat_switch_may_be_long(self):
        text = "int f(int x)\n{\n\tswitch (x) {\n" + "".join(f"\tcase {i}:\n\t\treturn {i};\n" for i in range(50)) + "\t}\n}\n"
        self.assertEqual(findings({**GOOD, "common/base/b.c": text}), [])

    def test_a_remembered_result_depends_on_the_exemptions_of_its_own_files(self):
        source, header = __file__, tidy.__file__

        def key(*exempt):
            return tidy_tools.Memory("test", exempt=exempt).key(source, {header})

        self.assertEqual(len({key(), key((source, "check")), key((header, "check"))}), 3)
        self.assertEqual(key(("other.c", "check")), key())


if __name__ == "__main__":
    unittest.main(argv=[sys.argv[0], "-q"])
