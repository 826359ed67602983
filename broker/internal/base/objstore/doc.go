// Package objstore stores immutable objects in an S3 bucket or a directory.
//
// The S3 client takes credentials from the standard AWS variables and files. It
// contacts a container's or an instance's metadata service only if
// Config.Credentials names it.
package objstore
