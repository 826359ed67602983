module github.com/teralog/teralog

go 1.27.0

require (
	github.com/klauspost/compress v1.21.1
	github.com/valyala/bytebufferpool v1.0.0
	golang.org/x/sys v0.51.0
)
