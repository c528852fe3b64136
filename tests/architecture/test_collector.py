"""The process that runs tests does not stop for long: many of them measure how long others do."""

import gc


def test_the_collector_passes_by_the_tests_that_were_found(request):
    assert not any(each is request.session for each in gc.get_objects())
