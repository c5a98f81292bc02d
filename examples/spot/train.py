# SPDX-License-Identifier: Apache-2.0
"""usage: python3 train.py LOSSES.csv [EPOCHS]

Trains a small classifier on the processor, and appends the loss of each step to a file. It has no
code for checkpoints. docs/guides/spot.md runs it on spot machines.
"""
import random
import sys

import numpy
import torch

SEED, FEATURES, CLASSES = 42, 32, 4


class NoisyPoints:
    """As augmentations do, it draws random numbers in the processes of the DataLoader."""

    def __init__(self, count: int) -> None:
        self.points = torch.randn(count, FEATURES)
        self.labels = (self.points @ torch.randn(FEATURES, CLASSES)).argmax(dim=1)

    def __len__(self) -> int:
        return len(self.points)

    def __getitem__(self, index: int) -> tuple[torch.Tensor, torch.Tensor]:
        noise = torch.from_numpy(numpy.random.normal(0, 0.1, FEATURES)).float()
        return self.points[index] * random.uniform(0.9, 1.1) + noise, self.labels[index]


def train(path: str, epochs: int) -> None:
    random.seed(SEED)
    numpy.random.seed(SEED)
    torch.manual_seed(SEED)
    loader = torch.utils.data.DataLoader(NoisyPoints(640), batch_size=32, shuffle=True, num_workers=2)
    model = torch.nn.Sequential(torch.nn.Linear(FEATURES, 64), torch.nn.ReLU(), torch.nn.Dropout(0.2),
                                torch.nn.Linear(64, CLASSES))
    optimizer = torch.optim.AdamW(model.parameters(), lr=0.01)
    step = 0
    with open(path, "a", encoding="ascii") as losses:
        for _ in range(epochs):
            for points, labels in loader:
                loss = torch.nn.functional.cross_entropy(model(points), labels, label_smoothing=random.uniform(0, 0.1))
                optimizer.zero_grad()
                loss.backward()
                optimizer.step()
                step += 1
                print(f"{step},{loss.item()!r}", file=losses, flush=True)
                print(f"step {step} loss {loss.item():.4f}", flush=True)


if __name__ == "__main__":
    if len(sys.argv) not in (2, 3):
        sys.exit(__doc__)
    train(sys.argv[1], int(sys.argv[2]) if len(sys.argv) == 3 else 3)
