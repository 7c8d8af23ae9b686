"""Whether an exception would reach pytest, so that a skip can end the test."""

import asyncio

import pytest
from guards.confinement import is_in_background


@pytest.fixture
async def is_fixture_in_background():
    return is_in_background()


def test_function_is_in_the_foreground():
    assert not is_in_background()


async def test_coroutine_and_its_fixture_are_in_the_foreground(is_fixture_in_background):
    assert not is_in_background()
    assert not is_fixture_in_background


async def test_thread_callback_and_task_are_in_the_background():
    async def supervise():
        return is_in_background()

    loop = asyncio.get_running_loop()
    callback = loop.create_future()
    loop.call_soon(lambda: callback.set_result(is_in_background()))
    assert await asyncio.gather(asyncio.to_thread(is_in_background), callback, supervise()) == [True] * 3
