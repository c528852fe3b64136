"""What `racos explore` explores: clusters, and how their states are told apart."""

from typing import Final

from racos.core.quorum import Quorum
from racos.sim.explore import Explorer, Shape
from racos.sim.explore_layers import Layered
from racos.sim.forgetful import Forgetful

N3: Final = Quorum(3, 1, 2)
N4: Final = Quorum(4, 1, 3)
N5: Final = Quorum(5, 2, 3)

# How the states are told apart (see the modules of these classes), and what is explored.
Search = type[Explorer] | type[Layered]
CONFIGURATIONS: Final[tuple[tuple[Search, Shape], ...]] = (
    (Layered, Shape("n3 no batch, all", N3, coded=False, proposes=False)),
    (Layered, Shape("n3 inline, all", N3, coded=False)),
    (Layered, Shape("n3 coded, all", N3, coded=True)),
    (Layered, Shape("n4 inline, all", N4, coded=False)),
    (Layered, Shape("n4 coded, all", N4, coded=True)),
    (Layered, Shape("n5 inline, all", N5, coded=False)),
    (Layered, Shape("n5 f=1 coded, all", Quorum(5, 1, 3), coded=True)),
    (Layered, Shape("n5 coded, all", N5, coded=True)),
    (Layered, Shape("n7 inline, all", Quorum(7, 3, 4), coded=False)),
    # These lanes are off, and their replicas have no veto.
    (Layered, Shape("n3 inline, l2 off, all", N3, coded=False, vetoless=0b100)),
    (Layered, Shape("n3 coded, l1 off, all", N3, coded=True, vetoless=0b010)),
    (Layered, Shape("n3 coded, l2 off, all", N3, coded=True, vetoless=0b100)),
    (Layered, Shape("n4 coded, l3 off, all", N4, coded=True, vetoless=0b1000)),
    (Layered, Shape("n5 inline, l4 off, all", N5, coded=False, vetoless=0b10000)),
    (Layered, Shape("n5 inline, l3+l4 off, all", N5, coded=False, vetoless=0b11000)),
    (Layered, Shape("n5 coded, l4 off, all", N5, coded=True, vetoless=0b10000)),
    (Layered, Shape("n5 coded, l2+l4 off, all", N5, coded=True, vetoless=0b10100)),
    (Explorer, Shape("n3 no batch, 2 crashes", N3, coded=False, crashes=2, proposes=False)),
    (Explorer, Shape("n3 inline, p0", N3, coded=False, phases=1)),
    (Explorer, Shape("n3 inline, p0, 1 crash", N3, coded=False, crashes=1, phases=1)),
    (Explorer, Shape("n3 coded, p0", N3, coded=True, phases=1)),
    (Explorer, Shape("n3 inline", N3, coded=False)),
    (Explorer, Shape("n3 inline, 2 crashes", N3, coded=False, crashes=2)),
    (Explorer, Shape("n3 coded, 1 crash", N3, coded=True, crashes=1)),
    (Forgetful, Shape("n3 inline, any crashes", N3, coded=False)),
    (Forgetful, Shape("n3 l2 off, any crashes", N3, coded=False, vetoless=0b100)),
    (Forgetful, Shape("n3 coded p0, any crashes", N3, coded=True, phases=1)),
    (Forgetful, Shape("n3 coded, any crashes", N3, coded=True)),
    (Forgetful, Shape("n5 inline, any crashes", N5, coded=False)),
)
