// Package pemfile parses certificates and keys in PEM, as users save them: in any encoding
// that package textfile reads, indented, or concatenated without a line end between files.
//
// Errors name the cause and never quote the text. The caller reads the file, checks its
// permissions, and adds its name to the error.
package pemfile
