---
namespace: teralog
name: cluster
version: 0.8.0
readme: README.md
description: Installs and operates a secure Teralog cluster
authors: [The Teralog project]
license: [Apache-2.0]
tags: [database, infrastructure, linux]
repository: https://github.com/teralog/teralog
