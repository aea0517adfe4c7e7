"""This file makes the folder a package, so that pytest stops the shared lab after the folder's last test."""
