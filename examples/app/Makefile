NAME ?= wordcount

.PHONY: unit smoke

dist/$(NAME).pyz: src/wordcount.py
	mkdir -p dist
	python3 -m zipapp src --main wordcount:main --python "/usr/bin/env python3" --output $@ $(FLAGS)

unit:
	PYTHONPATH=src python3 -B -m unittest discover tests

smoke:
	echo "go go" | dist/$(NAME).pyz | grep -x "2 go"
