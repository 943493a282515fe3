# SPDX-License-Identifier: Apache-2.0
# Skein: short names for what tools/, meson and the program do. "make help" lists them.
# make build PROFILE=...: dev (unoptimised, for the debugger), bench (-O3) or maxperf (as releases, with
# link-time and profile-guided optimisation), each in a folder of its own. Assertions stay on in all.
PROFILE ?=
BUILD  ?= build$(if $(PROFILE),-$(PROFILE))
PREFIX ?= /usr/local
SEEDS  ?= 100
RUNS   ?= 200
SEED   ?=
BENCH  ?=
MUTANTS ?= 100
SOAK_SECONDS ?= 14400
HUNT   ?=
# Only the command line sets these, so that a variable in the environment cannot skip tests.
DIR    :=
TEST   :=

.DEFAULT_GOAL := help
.PHONY: help run build test check sim hunt soak bench fuzz fmt docs manual install uninstall deb dist clean
.PHONY: release diagrams lint pins instructions coverage mutants program installable configure-tests

help:  ## this list
	@awk -F ':.*## ' '/^[a-z]+:.*## / { printf "make %-12s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

run: program  ## start a three-node cluster; installs what is missing and builds first
	@exec $(BUILD)/skein dev

build: deps-build $(BUILD)/build.ninja  ## build the libraries and build/skein (PROFILE=dev, bench or maxperf: build-PROFILE/skein)
	@$(if $(filter maxperf,$(PROFILE)),tools/pgo $(BUILD),ninja -C $(BUILD) $(NINJA_QUIET) installable)

test: configure-tests  ## build and run the quick tests (DIR=src/raft: those of a folder; TEST=NAME: one, of any tier)
ifeq ($(DIR)$(TEST),)
	@tools/run-tests $(BUILD) --quick --build-only
	@$(MESON_TEST) $(QUICK)
else
	@set -f; tools/run-tests $(BUILD) --dir $(DIR) --test $(TEST)
endif

check: deps-check configure-tests  ## the quick gate: format, layers, lint, all but the long tests, 100 simulator seeds
	@tools/check-format
	@tools/check-layers
	@ninja -C $(BUILD) $(NINJA_QUIET)
	@tools/lint $(BUILD)
	@$(MESON_TEST) $(QUICK)
	@$(BUILD)/skein sim --seeds $(SEEDS)

lint: deps-check configure-tests  ## clang-tidy, shellcheck, ruff and mypy on every file
	@ninja -C $(BUILD) $(NINJA_QUIET) skein
	@tools/lint $(BUILD) --all

pins: program deps-test  ## hunt for ten minutes on two cores, and pin a seed for each mark and each known bug
	@tools/sim-seeds --build $(BUILD) --pin 1200
	@tools/mutation-gate --pin $(BUILD)

instructions: configure-tests  ## record the instructions per operation that a test allows
	@ninja -C $(BUILD) $(NINJA_QUIET) skein examples/http_server tests/refuse_io_uring
	@tests/instructions/instructions_test.py $(BUILD) --record

sim: program  ## simulate one seed (SEED=7), or SEEDS=100 of them
	@$(BUILD)/skein sim $(if $(SEED),--seed $(SEED),--seeds $(SEEDS))

hunt: program  ## fresh seeds of both programs on all cores, for 300 s (HUNT="--seconds 1800"; see tools/hunt)
	@-ninja -C $(BUILD) $(NINJA_QUIET) etcd/skein-etcd
	@-ninja -C $(BUILD) $(NINJA_QUIET) sim/messaging/sim_messaging
	@-ninja -C $(BUILD) $(NINJA_QUIET) sim/nodes/sim_nodes
	@tools/hunt --build $(BUILD) $(HUNT)

coverage: deps-build deps-test  ## the lines and branches that RUNS=200 simulations reach, by folder
	@tools/coverage --runs $(RUNS)

mutants: deps-build deps-test  ## plant MUTANTS=100 random bugs, and report which random simulation misses
	@tools/mutants --count $(MUTANTS) --runs $(RUNS)

soak: configure-tests deps-fuzz deps-soak  ## the long forms for SOAK_SECONDS=14400, first those that have waited longest
	@ninja -C $(BUILD) $(NINJA_QUIET)
	@tools/soak --build $(BUILD) $(SOAK_SECONDS)

bench: deps-bench build  ## measure beside the peers and write docs/performance.md (BENCH=page, or other sections)
	@bench/run --build $(BUILD) $(BENCH)

fuzz: deps-build deps-fuzz  ## fuzz every decoder for 60 s (FUZZ_SECONDS=60)
	@tools/fuzz

fmt: deps-check  ## format the sources
	@tools/check-format --fix

docs: deps-docs  ## build the manual and the reference as a site in build/docs
	@tools/docs $(BUILD)/docs

diagrams: deps-diagrams  ## draw docs/diagrams/*.svg from their sources
	@tools/diagrams $(BUILD)/docs

manual: program  ## regenerate the manual's references from the code's tables
	@tools/update-manual $(BUILD)/skein

install: installable  ## install to PREFIX (/usr/local), below DESTDIR
	@DESTDIR="$(DESTDIR)" meson install -C $(BUILD) --no-rebuild --quiet
	@$(LDCONFIG)

uninstall: installable  ## remove what "make install" put there; give the same PREFIX and DESTDIR
	@DESTDIR="$(DESTDIR)" packaging/uninstall $(BUILD)
	@$(LDCONFIG)

deb: deps-deb  ## build Debian packages in build/deb
	@rm -rf $(BUILD)/deb
	@$(MAKE) --no-print-directory install PREFIX=/usr DESTDIR="$(abspath $(BUILD))/deb/root"
	@packaging/make-deb $(BUILD)/deb/root $(BUILD)/deb
	@rm -rf $(BUILD)/deb/root

dist: deps-dist  ## pack the last commit, or a tree without git, as build/dist/skein-VERSION.tar.xz
	@packaging/make-dist skein-$(VERSION) $(BUILD)/dist

release:  ## build the source and binary archives, packages, image, chart, wheel and crates in build/release
	@packaging/make-release $(VERSION) $(BUILD)/release

clean:  ## remove the build folder
	@rm -rf $(BUILD)

deps-%:
	@tools/install-deps $*

# The program does not use the installed libraries, so what only starts it need not wait for them.
program: deps-build $(BUILD)/build.ninja
	@$(if $(filter maxperf,$(PROFILE)),tools/pgo $(BUILD),ninja -C $(BUILD) $(NINJA_QUIET) skein)

installable: build
	@meson introspect $(BUILD) --buildoptions | grep -q '"prefix", "value": "$(PREFIX)"' || \
	    $(MESON_SETUP) --reconfigure $(BUILD) --prefix "$(PREFIX)" >/dev/null
	@ninja -C $(BUILD) $(NINJA_QUIET) installable

# Tests need more packages than the program: they are switched on when first asked for.
configure-tests: deps-build deps-test $(BUILD)/build.ninja
	@grep -q '"tests", "value": true' $(BUILD)/meson-info/intro-buildoptions.json || \
	    $(MESON_SETUP) --reconfigure $(BUILD) -Dtests=true >/dev/null

$(BUILD)/build.ninja: | deps-build
	@: $(if $(filter-out dev bench maxperf,$(PROFILE)),$(error PROFILE is dev, bench or maxperf))
	@$(MESON_SETUP) $(BUILD) -Dtests=false $(MESON_$(PROFILE)) >/dev/null || \
	    { $(MESON_SETUP) $(BUILD) -Dtests=false $(MESON_$(PROFILE)); exit 1; }

# mold links several times faster, and is used if the compiler can start it. Releases keep the
# system's linker, and CC_LD chooses any other.
HAS_MOLD     = $(shell $(CC) -fuse-ld=mold -Wl,--version 2>/dev/null)
LINKER       = $(if $(CC_LD)$(filter maxperf,$(PROFILE)),,$(if $(HAS_MOLD),CC_LD=mold CXX_LD=mold))
MESON_SETUP  = $(LINKER) meson setup

MESON_dev     := --buildtype=debug
MESON_bench   := --buildtype=release
MESON_maxperf := -Doptimization=2 -Ddebug=false

# A test's tier is its meson suite: none for "make test", long for .ci/run, full for
# ".ci/run full", and soak for "make soak".
QUICK      := --no-suite long --no-suite full --no-suite soak
# Many tests wait for timers and disks, so twice as many run as there are cores.
export MESON_TESTTHREADS ?= $(shell echo $$(($$(nproc) * 2)))
MESON_TEST  = meson test -C $(BUILD) --no-rebuild --print-errorlogs

VERSION  = $(shell sed -n 's/.*SKEIN_VERSION_STRING "\(.*\)"/\1/p' include/skein/version.h)
# The dynamic loader finds libraries in /usr/local through a cache, which only root can update.
LDCONFIG = $(if $(DESTDIR),:,[ "$$(id -u)" -ne 0 ] || PATH="$$PATH:/sbin" ldconfig)

NINJA_QUIET := $(if $(V),-v,--quiet)
