"""The error that ends the comparison of one pipeline, while the others go on."""

from schemas.delivery import DeliveryObstacle


class NotComparable(Exception):
    """No record of a pipeline can be decided."""

    def __init__(self, obstacle: DeliveryObstacle, text: str) -> None:
        super().__init__(text)
        self.obstacle = obstacle
