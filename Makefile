# SPDX-License-Identifier: Apache-2.0
# A thin front: the work is done by meson and by the scripts in tools/.
PREFIX ?= /usr/local

build: ## build into build/ (installs what is missing, as root)
	@tools/build

demo: build ## start a demo server twice: saved, then restored (as root)
	@tools/demo

check: ## the quick tests, which need no root: units, simulations and the command line
	@tools/test --check

test: ## a story of each feature, units and simulations with sanitizers, and lint (as root)
	@tools/test

test-long: ## depth: faults and variants, more sanitizers, the analyzer, packages, fuzzing, the virtual machine
	@tools/test --long

test-vm: build ## test containers under AppArmor and SELinux in a virtual machine (as root)
	@tests/vm/enforcing
	@tests/vm/run

lint: build ## check the source: layers, names, format, scripts, manuals and more
	@tools/install-dependencies test
	@tools/lint

format: ## format the C files in place, and write what the charts take from the profiles
	@tools/chart-engines
	@find src tests examples bench -name '*.[ch]' -exec clang-format -i {} +

cluster: ## start a two-node Kubernetes cluster on this machine (as root)
	@tools/cluster up

cluster-down: ## remove that cluster
	@tools/cluster down

install: ## install below PREFIX (default /usr/local; DESTDIR is honoured)
	@tools/install $(PREFIX)

uninstall: ## remove what `make install` has installed below PREFIX; snapshots stay
	@tools/uninstall $(PREFIX)

dist: ## make the archive for any x86-64 Linux with glibc 2.28 or newer, in build-dist/
	@tools/make-dist

packages: ## build Debian packages for this distribution into build-packages/
	@tools/install-dependencies build deploy
	@tools/packages

images: ## build the container images; BASE=IMAGE also builds a placeholder for that image
	@tools/install-dependencies build deploy
	@tools/build-images --save build-images $(if $(BASE),--base $(BASE))

publish: ## build the images, and push them and the charts to REGISTRY=HOST/PATH
	$(if $(REGISTRY),,$(error name the registry: make publish REGISTRY=registry.example/team))
	@$(MAKE) --no-print-directory images
	@tools/publish '$(REGISTRY)' build-images/agent.tar build-images/cli.tar

site: ## build the manual into a site with search, in build-site/
	@tools/install-dependencies site
	@tools/site

clean: ## remove what was built
	@rm -rf build build-asan build-tsan build-coverage build-fuzz build-install build-images \
		build-packages build-release build-dist build-site

help: ## show this list
	@sed -n 's/^\([a-z-]*\):.*## /\1\t/p' Makefile | expand -t 14

.PHONY: build demo check test test-long test-vm lint format cluster cluster-down install uninstall dist packages images publish site clean help
