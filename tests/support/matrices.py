"""Compute a whole reachability matrix."""

from vswitchctl.diagnostics.verification.matrix import Matrix


def matrix_views(stored, expectations, sources, targets):
    """Return the groups, the cells and the kinds of traffic."""
    matrix = Matrix(stored, expectations, sources, targets)
    for _ in matrix.fill():
        pass
    return matrix.groups, tuple(matrix.cells), matrix.traffic
