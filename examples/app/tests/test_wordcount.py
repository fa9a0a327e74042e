import unittest

from wordcount import most_frequent


class MostFrequent(unittest.TestCase):
    def test_case_and_punctuation_are_ignored(self) -> None:
        self.assertEqual(most_frequent("Go, go, stop!", 1), [("go", 2)])

    def test_an_empty_text_has_no_words(self) -> None:
        self.assertEqual(most_frequent("", 1), [])
