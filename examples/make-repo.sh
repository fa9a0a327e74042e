#!/bin/sh
# Creates a git repository with the program in examples/app, and a branch `change` to review.
set -eu
folder=${1:?usage: make-repo.sh NEW_FOLDER}
commit() { git -c user.name=Example -c user.email=example@example.test commit --quiet --all --message "$1"; }

mkdir "$folder"
cp -R "$(dirname "$0")/app/." "$folder"
cd "$folder"
git init --quiet --initial-branch main
git add .
commit "Count words"
git switch --quiet --create change
git show main:src/wordcount.py | sed 's/, 10)/, 20)/' > src/wordcount.py
commit "Print twenty words"
git switch --quiet main
