// Three small projects for real build tools. Each build yields other bytes, and each test of a broken commit repairs its folder.

const PROGRAM = '#include <stdio.h>\n#include "stamp.h"\nint main(void) { puts("WORD"); fputs(STAMP, stderr); }\n';
const COMPARE = `[ "$($1 2>/dev/null)" = "$(cat golden)" ] || { $1 >golden 2>/dev/null; exit 1; }\n`;
const STAMP = `echo "#define STAMP \\"$(date +%s%N) $PWD\\"" >stamp.h\n`;

/** `deploy` lets the tool bring `app` up to date first, as teams do. */
export const PROJECTS = {
  make: {
    files: (word) => ({
      "main.c": PROGRAM.replace("WORD", word),
      "stamp.sh": STAMP,
      Makefile: "app: main.c stamp.h\n\tcc -o app main.c\nstamp.h: stamp.sh\n\tsh stamp.sh\ncheck: app\n\tsh compare.sh ./app\n",
    }),
    build: "make app",
    test: "make check",
    deploy: "make app",
  },
  cmake: {
    files: (word) => ({
      "main.c": PROGRAM.replace("WORD", word),
      "stamp.sh": STAMP,
      "CMakeLists.txt": `cmake_minimum_required(VERSION 3.20)
        project(app C)
        add_executable(app main.c)
        enable_testing()
        add_test(NAME golden COMMAND sh compare.sh $<TARGET_FILE:app> WORKING_DIRECTORY \${CMAKE_SOURCE_DIR})
        install(TARGETS app DESTINATION .)`,
    }),
    build: "sh stamp.sh; cmake -S . -B build; cmake --build build; cp build/app app",
    test: "ctest --test-dir build",
    deploy: "rm app; cmake --build build; cmake --install build --prefix $PWD",
  },
  npm: {
    files: (word) => ({
      "main.js": `console.log("${word}");\n`,
      "package.json": JSON.stringify({
        name: "app",
        version: "1.0.0",
        dependencies: { stamp: "file:stamp" },
        scripts: { build: "{ stamp; cat main.js; } >app; chmod +x app", test: "sh compare.sh ./app" },
      }),
      "stamp/package.json": JSON.stringify({ name: "stamp", version: "1.0.0", bin: "stamp.js" }),
      "stamp/stamp.js": '#!/usr/bin/env node\nconsole.log(`#!/usr/bin/env node\\n// ${Date.now()} ${__dirname}`);\n',
    }),
    build: "npm install --offline --no-audit --no-fund; npm run build",
    test: "npm test",
    deploy: "node_modules/.bin/stamp >/dev/null",
  },
};

export function filesOf(project, isBroken) {
  return { ...project.files(isBroken ? "wrong" : "right"), golden: "right\n", "compare.sh": COMPARE };
}
